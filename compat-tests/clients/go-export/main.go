// Stands in for `rpk topic consume`, which no package registry has: it prints rpk's fields with Go's JSON encoder.
// Its input is a JSON record on each line, with all bytes in base64.
package main

import (
	"encoding/json"
	"os"
)

type header[Bytes any] struct {
	Key   string `json:"key"`
	Value Bytes  `json:"value"`
}

type record[Bytes any] struct {
	Topic     string          `json:"topic"`
	Key       Bytes           `json:"key,omitempty"`
	Value     *Bytes          `json:"value,omitempty"`
	Headers   []header[Bytes] `json:"headers,omitempty"`
	Timestamp int64           `json:"timestamp"`
	Partition int             `json:"partition"`
	Offset    int64           `json:"offset"`
}

func main() {
	output := json.NewEncoder(os.Stdout)
	output.SetIndent("", "  ")
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var in record[[]byte]
		if err := input.Decode(&in); err != nil {
			panic(err)
		}
		out := record[string]{in.Topic, string(in.Key), nil, nil, in.Timestamp, in.Partition, in.Offset}
		if in.Value != nil {
			text := string(*in.Value)
			out.Value = &text
		}
		for _, each := range in.Headers {
			out.Headers = append(out.Headers, header[string]{each.Key, string(each.Value)})
		}
		if err := output.Encode(out); err != nil {
			panic(err)
		}
	}
}
