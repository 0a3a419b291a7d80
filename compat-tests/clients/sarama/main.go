// sarama's program: with what is right a record goes to the topic and comes back, with what is wrong nobody gets in.
package main

import (
	"crypto/sha256"
	"crypto/sha512"
	"os"
	"strings"
	"time"

	. "compat/harness/talk"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

func main() {
	Answer(map[string]Scenario{
		"login-plain": password(sarama.SASLTypePlaintext, "adminplain", "admin-secret", "Invalid username or password"),
		"login-scram-256": password(sarama.SASLTypeSCRAMSHA256, "adminscram256", "admin-secret-256",
			"invalid credentials with SASL mechanism SCRAM-SHA-256"),
		"login-scram-512": password(sarama.SASLTypeSCRAMSHA512, "adminscram512", "admin-secret-512",
			"invalid credentials with SASL mechanism SCRAM-SHA-512"),
		"login-oauthbearer": loginToken,
		"login-gssapi":      loginKerberos,
		"login-certificate": loginCertificate,
	}, map[string]string{"login-delegation-token": "it has no requests for tokens, and leaves SCRAM to the application"})
}

func config(listener string) *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.V2_8_0_0
	config.Metadata.Retry.Max = 2
	config.Producer.Return.Successes = true
	config.Net.TLS.Enable = strings.HasSuffix(listener, "SSL")
	config.Net.TLS.Config = Trusting("ca", listener == "SSL")
	return config
}

func login(listener, mechanism, user, word string) *sarama.Config {
	config := config(listener)
	config.Net.SASL.Enable, config.Net.SASL.Mechanism = true, sarama.SASLMechanism(mechanism)
	config.Net.SASL.User, config.Net.SASL.Password = user, word
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{mechanism: mechanism} }
	return config
}

func password(mechanism, user, word, refusal string) Scenario {
	return func(topic string) string {
		for _, listener := range LoginTo {
			worksWith(topic, listener, login(listener, mechanism, user, word))
			keptOut(listener, login(listener, mechanism, user, "wrong"), refusal)
			keptOut(listener, login(listener, mechanism, "nobody", word), refusal)
		}
		return ""
	}
}

type token time.Duration

func (t token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: UnsignedToken(time.Duration(t))}, nil
}

func loginToken(topic string) string {
	for _, listener := range LoginTo {
		config := login(listener, sarama.SASLTypeOAuth, "", "")
		config.Net.SASL.TokenProvider = token(time.Minute)
		worksWith(topic, listener, config)
		config.Net.SASL.TokenProvider = token(-time.Minute)
		keptOut(listener, config, "")
	}
	return ""
}

func loginKerberos(topic string) string {
	config := login("KERBEROS", sarama.SASLTypeGSSAPI, "", "")
	config.Net.SASL.GSSAPI = sarama.GSSAPIConfig{
		AuthType: sarama.KRB5_KEYTAB_AUTH, KeyTabPath: os.Getenv("REALM") + "/alice.keytab", KerberosConfigPath: os.Getenv("KRB5_CONFIG"),
		ServiceName: "kafka", Username: "alice", Realm: "EXAMPLE.COM",
	}
	worksWith(topic, "KERBEROS", config)
	config.Net.SASL.GSSAPI.ServiceName = "other"
	keptOut("KERBEROS", config, "")
	return ""
}

func loginCertificate(topic string) string {
	worksWith(topic, "SSL", config("SSL"))
	without, stranger := config("SSL"), config("SSL")
	without.Net.TLS.Config = Trusting("ca", false)
	keptOut("SSL", without, "")
	stranger.Net.TLS.Config = Trusting("stranger", true)
	keptOut("SSL", stranger, "certificate signed by unknown authority")
	return ""
}

func worksWith(topic, listener string, config *sarama.Config) {
	client := Must(sarama.NewClient([]string{os.Getenv(listener)}, config))
	defer client.Close()
	producer := Must(sarama.NewSyncProducerFromClient(client))
	defer producer.Close()
	var offset int64
	Eventually(func() { // the first one creates the topic
		var err error
		_, offset, err = producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(listener)})
		Check(err)
	})
	consumer := Must(sarama.NewConsumerFromClient(client))
	defer consumer.Close()
	partition := Must(consumer.ConsumePartition(topic, 0, offset))
	defer partition.Close()
	select {
	case message := <-partition.Messages():
		Same(string(message.Value), listener)
	case <-time.After(40 * time.Second):
		panic("the record did not come")
	}
}

func keptOut(listener string, config *sarama.Config, refusal string) {
	client, err := sarama.NewClient([]string{os.Getenv(listener)}, config)
	if err == nil {
		client.Close()
		panic("not refused")
	}
	if !strings.Contains(err.Error(), refusal) {
		panic("got " + err.Error() + ", wanted " + refusal)
	}
}

// A conversation is SCRAM's part of a login, which sarama leaves to others.
type conversation struct {
	*scram.ClientConversation
	mechanism string
}

func (c *conversation) Begin(user, password, authorization string) error {
	hash := scram.HashGeneratorFcn(sha256.New)
	if c.mechanism == sarama.SASLTypeSCRAMSHA512 {
		hash = sha512.New
	}
	client, err := hash.NewClient(user, password, authorization)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}
