// Takes BOOTSTRAP GROUP TOPIC as its last arguments. Prints "received VALUE" for each record, and
// "accepted VALUE" once that is confirmed.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	args := os.Args[len(os.Args)-3:]
	var failed atomic.Bool
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(args[0], ",")...),
		kgo.ShareGroup(args[1]),
		kgo.ConsumeTopics(args[2]),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if !results.Ok() {
				failed.Store(true)
			}
		}),
	)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		records := fetches.Records()
		for _, record := range records {
			fmt.Println("received", string(record.Value))
		}
		failed.Store(false)
		client.MarkAcks(kgo.AckAccept, records...)
		if client.FlushAcks(ctx) == nil && !failed.Load() {
			for _, record := range records {
				fmt.Println("accepted", string(record.Value))
			}
		}
	}
}
