package securitytest

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/moldau-broker/moldau/broker/internal/security/certs"
	"github.com/moldau-broker/moldau/internal/auth/jaas"
)

func TestNoSecretInLogsOrResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		keystore, err := certs.EncodePEM(bed.issueCertificate("127.0.0.1"))
		requireNoError(t, err)
		_, key := pem.Decode(keystore)
		cfg := bed.singleNodeConfig(bed.oauthSettings())
		delete(cfg.Settings, "ssl.keystore.location")
		maps.Copy(cfg.Settings, settings{
			"ssl.keystore.key":                              string(key),
			"ssl.keystore.certificate.chain":                string(bytes.TrimSuffix(keystore, key)),
			"ssl.truststore.password":                       passwordOf("truststore"),
			"sasl.oauthbearer.token.endpoint.url":           "https://node:" + passwordOf("url") + "@localhost/token",
			"ssl.misspelled.password":                       passwordOf("unknown-setting"),
			"listener.name.sasl_ssl.plain.sasl.jaas.config": fmt.Sprintf("%s required user_carol=%q;", jaas.PlainModule, passwordOf("carol")),
		})
		n := bed.start(cfg)

		admin := bed.connectAs("admin")
		token, validJWT, expiredJWT := admin.createToken(), signBearerToken(time.Hour), signBearerToken(-time.Hour)
		bed.connect(saslTLSAddress, bed.clientTLS()).mustLogIn(plain.Auth{User: "carol", Pass: passwordOf("carol")}.AsMechanism())
		for _, login := range append(passwordLogins("alice", passwordOf("alice")), tokenLogin(token), oauth.Auth{Token: validJWT}.AsMechanism()) {
			bed.connect(saslAddress, nil).mustLogIn(login)
		}
		var responses []string
		for _, login := range slices.Concat(
			passwordLogins("alice", passwordOf("bob")),
			passwordLogins(passwordOf("alice"), "alice"), // The user has swapped name and password.
			[]sasl.Mechanism{oauth.Auth{Token: expiredJWT}.AsMechanism()},
		) {
			err := bed.connect(saslAddress, nil).logIn(login)
			if err == nil {
				t.Errorf("%s accepted wrong credentials", login.Name())
			}
			responses = append(responses, fmt.Sprint(err))
		}
		for _, resp := range []kmsg.Response{
			admin.applyChange(alterSettingRequest("listener.name.ssl.ssl.truststore.password", passwordOf("dynamic-setting"))),
			admin.expect(alterSettingRequest("listener.name.ssl.ssl.keystore.key", passwordOf("invalid-key")), kerr.InvalidRequest),
			admin.expect(describeConfigsRequest(kmsg.ConfigResourceTypeBroker, "1"), nil),
		} {
			responses = append(responses, formatJSON(t, resp))
		}
		n.stop()

		for place, text := range map[string]string{"the log": bed.log.String(), "a response": strings.Join(responses, "\n")} {
			for _, secret := range []string{
				passwordOf(""), tokenSecret, validJWT, expiredJWT, base64.StdEncoding.EncodeToString(token.HMAC), strings.Split(string(key), "\n")[2],
			} {
				if at := strings.Index(text, secret); at >= 0 {
					t.Errorf("%s has a secret: %.300s", place, text[max(0, at-200):])
				}
			}
		}
	})
}
