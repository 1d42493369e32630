// Exactly once, with franz-go. An aborted transaction rewinds the session to the committed offsets.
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
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.TransactionalID("billing"), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("in"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for err == nil {
		records := session.PollFetches(ctx).Records()
		if err = session.Begin(); err == nil {
			written := kgo.AbortingFirstErrPromise(session.Client())
			for _, record := range records {
				session.Produce(ctx, &kgo.Record{Topic: "out", Key: record.Key, Value: record.Value}, written.Promise())
			}
			_, err = session.End(ctx, written.Err() == nil)
		}
	}
	log.Fatal(err)
}
