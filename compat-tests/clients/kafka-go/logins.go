package main

import (
	"context"
	"os"
	"strings"
	"time"

	. "compat/harness/talk"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

// The scenarios with logins and TLS: with what is right a record goes to the topic and comes back, with what is wrong nobody gets in.
var loginScenarios = map[string]Scenario{
	"login-plain": password("adminplain", "admin-secret", func(user, word string) sasl.Mechanism {
		return plain.Mechanism{Username: user, Password: word}
	}),
	"login-scram-256": password("adminscram256", "admin-secret-256", func(user, word string) sasl.Mechanism {
		return Must(scram.Mechanism(scram.SHA256, user, word))
	}),
	"login-scram-512": password("adminscram512", "admin-secret-512", func(user, word string) sasl.Mechanism {
		return Must(scram.Mechanism(scram.SHA512, user, word))
	}),
	"login-certificate": loginCertificate,
}

func password(user, word string, mechanism func(user, word string) sasl.Mechanism) Scenario {
	return func(topic string) string {
		for _, listener := range LoginTo {
			worksWith(topic, listener, login(listener, mechanism(user, word)))
			Same(strings.Contains(keptOut(listener, login(listener, mechanism(user, "wrong"))), "SASL Authentication Failed"), true)
			Same(strings.Contains(keptOut(listener, login(listener, mechanism("nobody", word))), "SASL Authentication Failed"), true)
		}
		return ""
	}
}

func login(listener string, mechanism sasl.Mechanism) *kafka.Dialer {
	dialer := &kafka.Dialer{SASLMechanism: mechanism}
	if listener == "SASL_SSL" {
		dialer.TLS = Trusting("ca", false)
	}
	return dialer
}

func loginCertificate(topic string) string {
	worksWith(topic, "SSL", &kafka.Dialer{TLS: Trusting("ca", true)})
	keptOut("SSL", &kafka.Dialer{TLS: Trusting("ca", false)})
	Same(strings.Contains(keptOut("SSL", &kafka.Dialer{TLS: Trusting("stranger", true)}), "certificate signed by unknown authority"), true)
	return ""
}

func worksWith(topic, listener string, dialer *kafka.Dialer) {
	if len(listedTopics()) == 0 || listedTopics()[topic] == 0 {
		create(topic, 1)
	}
	soon, cancel := context.WithTimeout(always, 30*time.Second)
	defer cancel()
	connection := Must(dialer.DialLeader(soon, "tcp", os.Getenv(listener), topic, 0))
	defer connection.Close()
	_, _, offset, _, err := connection.WriteCompressedMessagesAt(nil, kafka.Message{Value: []byte(listener)})
	Check(err)
	Must(connection.Seek(offset, kafka.SeekAbsolute))
	Same(string(Must(connection.ReadMessage(1000)).Value), listener)
}

// keptOut returns why.
func keptOut(listener string, dialer *kafka.Dialer) string {
	soon, cancel := context.WithTimeout(always, 10*time.Second)
	defer cancel()
	connection, err := dialer.DialContext(soon, "tcp", os.Getenv(listener))
	if err == nil {
		defer connection.Close()
		_, err = connection.Brokers()
	}
	if err == nil {
		panic("not refused")
	}
	return err.Error()
}
