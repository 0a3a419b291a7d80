package talk

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"os"
	"time"
)

// LoginTo names the listeners that ask for a password or a token; their addresses are in the environment.
var LoginTo = []string{"SASL_PLAINTEXT", "SASL_SSL"}

// Trusting is a configuration for TLS with a certificate authority: "ca" has signed the broker's certificate, "stranger" has not.
// With a certificate of its own a client may connect to the listener SSL.
func Trusting(authority string, certificate bool) *tls.Config {
	directory := os.Getenv("CERTIFICATES") + "/"
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(Must(os.ReadFile(directory + authority + ".pem")))
	if certificate {
		config.Certificates = []tls.Certificate{Must(tls.LoadX509KeyPair(directory+"client.crt", directory+"client.key"))}
	}
	return config
}

// UnsignedToken is one for OAUTHBEARER that is valid for so long.
func UnsignedToken(valid time.Duration) string {
	now := time.Now()
	part := func(claims map[string]any) string {
		return base64.RawURLEncoding.EncodeToString(Must(json.Marshal(claims))) + "."
	}
	return part(map[string]any{"alg": "none"}) + part(map[string]any{"sub": "alice", "iat": now.Add(-10 * time.Minute).Unix(), "exp": now.Add(valid).Unix()})
}
