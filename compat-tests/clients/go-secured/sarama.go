package main

import (
	"context"
	"errors"
	"os"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

func withSarama(j job) error {
	config := sarama.NewConfig()
	config.Version = must(sarama.ParseKafkaVersion(os.Args[2]))
	config.Producer.Return.Successes = true
	config.Consumer.Return.Errors = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Net.TLS.Enable, config.Net.TLS.Config = j.tls != "", j.tlsConfig()
	login := &config.Net.SASL
	login.Enable, login.Mechanism, login.User, login.Password = j.mechanism != "", sarama.SASLMechanism(j.mechanism), j.user, j.password
	login.TokenProvider = j
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		return &scramClient{hash: map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}[j.mechanism]}
	}
	if !config.Version.IsAtLeast(sarama.V1_0_0_0) {
		if j.mechanism == "OAUTHBEARER" {
			return lacks("no OAUTHBEARER with handshake version 0")
		}
		login.Version, config.ApiVersionsRequest = sarama.SASLHandshakeV0, false
	}
	client, err := sarama.NewClient([]string{j.address}, config)
	if err != nil {
		return err
	}
	defer client.Close()
	if j.action == "produce" {
		producer := must(sarama.NewSyncProducerFromClient(client))
		defer producer.Close()
		return j.repeat(func() (any, error) {
			_, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: j.topic, Value: sarama.ByteEncoder(j.value)})
			return offset, err
		})
	}
	group := must(sarama.NewConsumerGroupFromClient(j.group, client))
	defer group.Close()
	handler := &groupHandler{job: j, errors: group.Errors()}
	err = group.Consume(context.Background(), []string{j.topic}, handler)
	return errors.Join(err, handler.failure)
}

func (j job) Token() (*sarama.AccessToken, error) { return &sarama.AccessToken{Token: j.token}, nil }

// Sarama leaves the messages of SCRAM to another library.
type scramClient struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (s *scramClient) Begin(user, password, authorizationID string) error {
	s.ClientConversation = must(s.hash.NewClient(user, password, authorizationID)).NewConversation()
	return nil
}

type groupHandler struct {
	job
	errors  <-chan error
	failure error
}

func (*groupHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*groupHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *groupHandler) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	h.failure = h.repeat(func() (any, error) {
		select {
		case message := <-claim.Messages():
			return string(message.Value), nil
		case err := <-h.errors:
			return nil, err
		}
	})
	return nil
}
