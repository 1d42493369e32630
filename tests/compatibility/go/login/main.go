// Writes a record with franz-go and prints what it reads back.
// The arguments are a file of librdkafka settings and a topic, whose name is also the record.
// A third argument is the number of times to do so, one second apart.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func requestToken(config map[string]string) (oauth.Auth, error) {
	response := must(http.PostForm(config["sasl.oauthbearer.token.endpoint.url"], url.Values{
		"grant_type":    {"client_credentials"},
		"client_id":     {config["sasl.oauthbearer.client.id"]},
		"client_secret": {config["sasl.oauthbearer.client.secret"]},
	}))
	defer response.Body.Close()
	var body struct {
		Token string `json:"access_token"`
	}
	err := json.NewDecoder(response.Body).Decode(&body)
	return oauth.Auth{Token: body.Token}, err
}

func main() {
	config, topic := map[string]string{}, os.Args[2]
	for _, line := range strings.Split(string(must(os.ReadFile(os.Args[1]))), "\n") {
		key, value, _ := strings.Cut(line, "=")
		config[key] = value
	}
	options := []kgo.Opt{kgo.SeedBrokers(config["bootstrap.servers"]), kgo.ConsumeTopics(topic)}
	if strings.HasSuffix(config["security.protocol"], "SSL") {
		settings := &tls.Config{RootCAs: x509.NewCertPool()}
		settings.RootCAs.AppendCertsFromPEM(must(os.ReadFile(config["ssl.ca.location"])))
		if key := config["ssl.key.location"]; key != "" {
			pair := must(tls.LoadX509KeyPair(config["ssl.certificate.location"], key))
			settings.Certificates = []tls.Certificate{pair}
		}
		options = append(options, kgo.DialTLSConfig(settings))
	}
	user, password := config["sasl.username"], config["sasl.password"]
	switch config["sasl.mechanism"] {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
	case "OAUTHBEARER":
		token := func(context.Context) (oauth.Auth, error) { return requestToken(config) }
		options = append(options, kgo.SASL(oauth.Oauth(token)))
	}
	client, ctx := must(kgo.NewClient(options...)), context.Background()
	defer client.Close()
	must(client, client.Ping(ctx))
	var value []byte
	for round := range must(strconv.Atoi(append(os.Args, "1")[3])) {
		time.Sleep(time.Duration(min(round, 1)) * time.Second)
		must(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(topic)}).First())
		fetches := client.PollFetches(ctx)
		value = must(fetches.Records(), fetches.Err())[0].Value
	}
	fmt.Println(string(value))
}
