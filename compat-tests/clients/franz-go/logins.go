package main

import (
	"context"
	"encoding/base64"
	"os"
	"strings"
	"time"

	. "compat/harness/talk"

	krbclient "github.com/jcmturner/gokrb5/v8/client"
	krbconfig "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The scenarios with logins and TLS: with what is right a record goes to the topic and comes back, with what is wrong nobody gets in.
var loginScenarios = map[string]Scenario{
	"login-plain": password("adminplain", "admin-secret", "Authentication failed: Invalid username or password",
		func(user, word string) sasl.Mechanism { return plain.Auth{User: user, Pass: word}.AsMechanism() }),
	"login-scram-256": password("adminscram256", "admin-secret-256", "invalid credentials with SASL mechanism SCRAM-SHA-256",
		func(user, word string) sasl.Mechanism { return scram.Auth{User: user, Pass: word}.AsSha256Mechanism() }),
	"login-scram-512": password("adminscram512", "admin-secret-512", "invalid credentials with SASL mechanism SCRAM-SHA-512",
		func(user, word string) sasl.Mechanism { return scram.Auth{User: user, Pass: word}.AsSha512Mechanism() }),
	"login-oauthbearer":      loginToken,
	"login-delegation-token": loginDelegationToken,
	"login-gssapi":           loginKerberos,
	"login-certificate":      loginCertificate,
}

func password(user, word, refusal string, mechanism func(user, word string) sasl.Mechanism) Scenario {
	return func(topic string) string {
		for _, listener := range LoginTo {
			worksWith(topic, login(listener, mechanism(user, word))...)
			Same(strings.Contains(keptOut(login(listener, mechanism(user, "wrong"))...), refusal), true)
			Same(strings.Contains(keptOut(login(listener, mechanism("nobody", word))...), refusal), true)
		}
		return ""
	}
}

func login(listener string, mechanism sasl.Mechanism) []kgo.Opt {
	options := []kgo.Opt{kgo.SeedBrokers(os.Getenv(listener)), kgo.SASL(mechanism)}
	if listener == "SASL_SSL" {
		options = append(options, kgo.DialTLSConfig(Trusting("ca", false)))
	}
	return options
}

func loginToken(topic string) string {
	for _, listener := range LoginTo {
		worksWith(topic, login(listener, oauth.Auth{Token: UnsignedToken(time.Minute)}.AsMechanism())...)
		keptOut(login(listener, oauth.Auth{Token: UnsignedToken(-time.Minute)}.AsMechanism())...)
	}
	return ""
}

func loginDelegationToken(topic string) string {
	const refusal = "invalid credentials with SASL mechanism SCRAM-SHA-512"
	for _, listener := range LoginTo {
		owner := kadm.NewClient(client(login(listener, plain.Auth{User: "adminplain", Pass: "admin-secret"}.AsMechanism())...))
		defer owner.Close()
		token := Must(owner.CreateDelegationToken(always, kadm.CreateDelegationToken{MaxLifetime: time.Hour}))
		Same(token.Owner.Name, "adminplain")
		with := func(word string) []kgo.Opt {
			return login(listener, scram.Auth{User: token.TokenID, Pass: word, IsToken: true}.AsSha512Mechanism())
		}
		right := with(base64.StdEncoding.EncodeToString(token.HMAC))
		Eventually(func() { worksWith(topic, right...) })
		Same(strings.Contains(keptOut(with("wrong")...), refusal), true)
		Must(owner.ExpireDelegationToken(always, token.HMAC, -time.Millisecond))
		Eventually(func() { Same(strings.Contains(keptOut(right...), refusal), true) })
	}
	return ""
}

func loginKerberos(topic string) string {
	keys := Must(keytab.Load(os.Getenv("REALM") + "/alice.keytab"))
	alice := krbclient.NewWithKeytab("alice", "EXAMPLE.COM", keys, Must(krbconfig.Load(os.Getenv("KRB5_CONFIG"))))
	defer alice.Destroy()
	ticketFor := func(service string) []kgo.Opt {
		return login("KERBEROS", kerberos.Auth{Client: alice, Service: service, PersistAfterAuth: true}.AsMechanism())
	}
	worksWith(topic, ticketFor("kafka")...)
	keptOut(ticketFor("other")...)
	return ""
}

func loginCertificate(topic string) string {
	connect := func(authority string, certificate bool) []kgo.Opt {
		return []kgo.Opt{kgo.SeedBrokers(os.Getenv("SSL")), kgo.DialTLSConfig(Trusting(authority, certificate))}
	}
	worksWith(topic, connect("ca", true)...)
	keptOut(connect("ca", false)...)
	Same(strings.Contains(keptOut(connect("stranger", true)...), "certificate signed by unknown authority"), true)
	return ""
}

func worksWith(topic string, options ...kgo.Opt) {
	if !Must(admin.ListTopics(always)).Has(topic) {
		create(topic, 1)
	}
	offsets := produce(records(topic, Numbers(0, 1)), options...)
	Same(values(consume(topic, 0, at(offsets[0]), 1, options...)), Numbers(0, 1))
}

// keptOut returns why.
func keptOut(options ...kgo.Opt) string {
	soon, cancel := context.WithTimeout(always, 10*time.Second)
	defer cancel()
	outside := client(append(options, kgo.RequestRetries(0))...)
	defer outside.Close()
	err := outside.Ping(soon)
	if err == nil {
		panic("not refused")
	}
	return err.Error()
}
