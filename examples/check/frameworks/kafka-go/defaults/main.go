// Mistakes: ReadMessage commits before it returns, and a Writer waits for no acknowledgement by default.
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
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: "billing", Topic: "in"})
	writer := &kafka.Writer{Addr: kafka.TCP(brokers...), Topic: "out"}
	for {
		record, err := reader.ReadMessage(ctx)
		if err != nil {
			log.Fatal(err)
		}
		if err := writer.WriteMessages(ctx, kafka.Message{Key: record.Key, Value: record.Value}); err != nil {
			log.Fatal(err)
		}
	}
}
