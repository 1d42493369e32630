// Prints the values in partition 0 of some topics with kafka-go. Arguments: kafka-go BOOTSTRAP TOPIC...
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// kafka-go takes a second off this for the round trip.
const maxWait = 1050 * time.Millisecond

func read(brokers []string, topic string) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: topic, MaxWait: maxWait})
	for {
		message, err := reader.ReadMessage(context.Background())
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(message.Value))
	}
}

func main() {
	for _, topic := range os.Args[3:] {
		go read(strings.Split(os.Args[2], ","), topic)
	}
	select {}
}
