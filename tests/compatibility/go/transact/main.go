// Transactional producers for the Go clients. transactions.py describes the arguments and the commands.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

const partitions int32 = 3

type client struct {
	begin, commit, abort func() error
	offset               func(offset int64) error
	send                 func(partition int32, value string) error
	read                 func(partition int32, last string) []string
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// franz-go commits only offsets that it has consumed as a member of the group.
func franzGo(brokers []string, name string) client {
	ctx := context.Background()
	seeds, isolation := kgo.SeedBrokers(brokers...), kgo.FetchIsolationLevel(kgo.ReadCommitted())
	session := must(kgo.NewGroupTransactSession(seeds, isolation, kgo.TransactionalID(name),
		kgo.ConsumerGroup(name), kgo.RecordPartitioner(kgo.ManualPartitioner())))
	end := func(try kgo.TransactionEndTry) error {
		committed, err := session.End(ctx, try)
		if err == nil && committed != bool(try) {
			return errors.New("the transaction was aborted")
		}
		return err
	}
	return client{
		begin:  session.Begin,
		commit: func() error { return end(kgo.TryCommit) },
		abort:  func() error { return end(kgo.TryAbort) },
		offset: func(offset int64) error {
			session.Client().AddConsumeTopics(name)
			for {
				for _, record := range session.PollRecords(ctx, 1).Records() {
					if record.Partition == 0 && record.Offset+1 >= offset {
						return nil
					}
				}
			}
		},
		send: func(partition int32, value string) error {
			record := kgo.Record{Topic: name, Partition: partition, Value: []byte(value)}
			return session.ProduceSync(ctx, &record).FirstErr()
		},
		read: func(partition int32, last string) (values []string) {
			start := map[string]map[int32]kgo.Offset{name: {partition: kgo.NewOffset().AtStart()}}
			consumer := must(kgo.NewClient(seeds, isolation, kgo.ConsumePartitions(start)))
			defer consumer.Close()
			for len(values) == 0 || values[len(values)-1] != last {
				for _, record := range consumer.PollRecords(ctx, 1).Records() {
					values = append(values, string(record.Value))
				}
			}
			return values
		},
	}
}

func saramaClient(brokers []string, name string) client {
	config := sarama.NewConfig()
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Transaction.ID = name
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	producer := must(sarama.NewSyncProducer(brokers, config))
	consumer := must(sarama.NewConsumer(brokers, config))
	return client{
		begin:  producer.BeginTxn,
		commit: producer.CommitTxn,
		abort:  producer.AbortTxn,
		offset: func(offset int64) error {
			offsets := map[string][]*sarama.PartitionOffsetMetadata{name: {{Offset: offset}}}
			return producer.AddOffsetsToTxn(offsets, name)
		},
		send: func(partition int32, value string) error {
			message := sarama.ProducerMessage{Topic: name, Partition: partition, Value: sarama.StringEncoder(value)}
			_, _, err := producer.SendMessage(&message)
			return err
		},
		read: func(partition int32, last string) (values []string) {
			reader := must(consumer.ConsumePartition(name, partition, sarama.OffsetOldest))
			defer reader.Close()
			for len(values) == 0 || values[len(values)-1] != last {
				values = append(values, string((<-reader.Messages()).Value))
			}
			return values
		},
	}
}

func (c client) run(command, argument string) (values []string, err error) {
	switch command {
	case "begin":
		err = c.begin()
	case "commit":
		err = c.commit()
	case "abort":
		err = c.abort()
	case "offset":
		err = c.offset(must(strconv.ParseInt(argument, 10, 64)))
	case "send":
		for partition := int32(0); partition < partitions && err == nil; partition++ {
			err = c.send(partition, argument)
		}
	case "read":
		for partition := range partitions {
			values = append(values, c.read(partition, argument)...)
		}
	}
	return values, err
}

func main() {
	clients := map[string]func([]string, string) client{"franz-go": franzGo, "sarama": saramaClient}
	c := clients[os.Args[1]](strings.Split(os.Args[2], ","), os.Args[3])
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		command, argument, _ := strings.Cut(input.Text(), " ")
		if values, err := c.run(command, argument); err != nil {
			fmt.Println("error", err)
		} else {
			fmt.Println("ok", strings.Join(values, " "))
		}
	}
}
