// Mistake: the leader alone acknowledges each write.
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
		kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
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
