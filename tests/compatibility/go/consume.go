// Group consumers for the Go clients. ../driver.py describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

func franzGo(ctx context.Context, brokers []string, group, topic string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic))
	if err != nil {
		return err
	}
	defer client.Close()
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(r *kgo.Record) { fmt.Println(string(r.Value)) })
	}
	return nil
}

type saramaHandler struct{}

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Println(string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}

func saramaGroup(ctx context.Context, brokers []string, group, topic string) error {
	consumer, err := sarama.NewConsumerGroup(brokers, group, sarama.NewConfig())
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		// Consume returns at every rebalance.
		if err := consumer.Consume(ctx, []string{topic}, saramaHandler{}); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
	return consumer.Close()
}

func kafkaGo(ctx context.Context, brokers []string, group, topic string) error {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: group, Topic: topic})
	for ctx.Err() == nil {
		// ReadMessage commits before it returns a record, so it is not at least once.
		message, err := reader.FetchMessage(ctx)
		if err == nil {
			fmt.Println(string(message.Value))
			err = reader.CommitMessages(ctx, message)
		}
		if err != nil {
			log.Print(err)
		}
	}
	return reader.Close()
}

func main() {
	clients := map[string]func(context.Context, []string, string, string) error{
		"franz-go": franzGo,
		"sarama":   saramaGroup,
		"kafka-go": kafkaGo,
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := clients[os.Args[1]](ctx, strings.Split(os.Args[2], ","), os.Args[3], os.Args[4]); err != nil {
		log.Fatal(err)
	}
}
