// Writes a record with franz-go and prints what it reads back.
// The arguments are a file of librdkafka settings and a topic, whose name is also the record.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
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
	}
	client, ctx := must(kgo.NewClient(options...)), context.Background()
	defer client.Close()
	must(client, client.Ping(ctx))
	must(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(topic)}).First())
	fetches := client.PollFetches(ctx)
	fmt.Println(string(must(fetches.Records(), fetches.Err())[0].Value))
}
