// The keys of the check write-plan.
package main

import (
	"bufio"
	"os"
	"strings"

	"github.com/IBM/sarama"
)

// writeKeys writes a record for each line "TOPIC string KEY VALUE" with the default partitioner.
func writeKeys(address string) {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer([]string{address}, config)
	must(err)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		key, value := sarama.StringEncoder(words[2]), sarama.StringEncoder(words[3])
		_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: words[0], Key: key, Value: value})
		must(err)
	}
	must(producer.Close())
}
