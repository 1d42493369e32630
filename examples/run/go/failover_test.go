package failover

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAWriteSurvivesItsLeader(t *testing.T) {
	brokers := strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), kgo.StringRecord("before")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if output, err := exec.Command("minikafka", "lab", "kill", "--leader-of", "orders:0").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	record, err := client.ProduceSync(t.Context(), kgo.StringRecord("after")).First()
	if err != nil || record.Offset != 1 {
		t.Fatalf("got offset %d and error %v, want offset 1", record.Offset, err)
	}
}
