// Mistake: it expects exactly-once from an idempotent producer, without transactions.
package main

import (
	"context"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("in"), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for err == nil {
		var output []*kgo.Record
		for _, record := range client.PollFetches(ctx).Records() {
			output = append(output, &kgo.Record{Topic: "out", Key: record.Key, Value: record.Value})
		}
		if err = client.ProduceSync(ctx, output...).FirstErr(); err == nil {
			err = client.CommitUncommittedOffsets(ctx)
		}
	}
	log.Fatal(err)
}
