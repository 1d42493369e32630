// At least once: it commits a record after all in-sync replicas have its output.
package main

import (
	"context"
	"log"
	"os"
	"strings"

	"github.com/segmentio/kafka-go"
)

func main() {
	ctx := context.Background()
	brokers := strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: brokers, GroupID: "billing", Topic: "in", WatchPartitionChanges: true,
	})
	// With a larger BatchSize, each write would wait a second for more records.
	writer := &kafka.Writer{Addr: kafka.TCP(brokers...), Topic: "out", RequiredAcks: kafka.RequireAll, BatchSize: 1}
	for {
		record, err := reader.FetchMessage(ctx)
		if err != nil {
			log.Fatal(err)
		}
		if err := writer.WriteMessages(ctx, kafka.Message{Key: record.Key, Value: record.Value}); err != nil {
			log.Fatal(err)
		}
		if err := reader.CommitMessages(ctx, record); err != nil {
			log.Fatal(err)
		}
	}
}
