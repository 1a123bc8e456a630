// The Go services. The argument chooses one.
package main

import (
	"encoding/json"
	"log"
	"os"

	"github.com/IBM/sarama"
)

var broker = os.Getenv("KAFKA_BOOTSTRAP_SERVERS")

type order struct {
	Order int `json:"order"`
	Cents int `json:"cents"`
}

func parseOrder(value []byte) (parsed order, ok bool) {
	if err := json.Unmarshal(value, &parsed); err != nil || parsed.Order == 0 {
		log.Printf("Skipping a bad record: %q", value)
		return parsed, false
	}
	return parsed, true
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	switch os.Args[1] {
	case "fan-out":
		fanOut()
	case "marked-offsets":
		markOffsets(sarama.OffsetOldest)
	case "starts-at-latest":
		markOffsets(sarama.OffsetNewest)
	case "buffered":
		buffer()
	case "workers":
		work(true, true)
	case "workers-commit":
		work(false, false)
	case "workers-mix-keys":
		work(true, false)
	case "fenced":
		transact(true, sarama.ReadCommitted)
	case "unfenced":
		transact(false, sarama.ReadCommitted)
	case "reads-uncommitted":
		transact(true, sarama.ReadUncommitted)
	default:
		log.Fatalf("There is no service %q", os.Args[1])
	}
}
