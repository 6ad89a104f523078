// Package oauthlogin is the client side of SASL/OAUTHBEARER. Moldau's command-line tools and the
// connections between nodes use it. It reads tokens from a file, or requests them from an identity
// provider with OAuth's client credentials grant (KIP-768). Start reading at NewMechanism. Errors
// never contain a token or a client secret.
//
// The package does not validate tokens, and does not support the JWT bearer grant (KIP-1139).
package oauthlogin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/moldau-broker/moldau/internal/auth/keystore"
	"github.com/moldau-broker/moldau/internal/fileurl"
	"github.com/moldau-broker/moldau/internal/textfile"
)

const endpointSetting = "sasl.oauthbearer.token.endpoint.url"

// ErrNoToken means that a login failed because the client could not get a token.
var ErrNoToken = errors.New("cannot get a token from " + endpointSetting)

// builtInClasses lists the Java classes of Kafka whose behaviour this package implements.
var builtInClasses = []string{
	"OAuthBearerLoginCallbackHandler", "secured.OAuthBearerLoginCallbackHandler",
	"DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever",
}

// saslMechanism implements sasl.Mechanism. It is safe for concurrent use.
type saslMechanism struct {
	token      func(context.Context) (string, error)
	onRejected func()
	extensions map[string]string // SASL extensions to send with the token (KIP-342).
}

// NewMechanism creates the OAUTHBEARER mechanism from Kafka's client settings and from the options of
// the JAAS login module. The mechanism does not contact the identity provider until the first login.
func NewMechanism(get keystore.SettingLookup, jaasOptions map[string]string) (sasl.Mechanism, error) {
	for _, name := range []string{"sasl.login.callback.handler.class", "sasl.oauthbearer.jwt.retriever.class"} {
		class := get(name)
		if class != "" && !slices.Contains(builtInClasses, strings.TrimPrefix(class, "org.apache.kafka.common.security.oauthbearer.")) {
			return nil, fmt.Errorf("%s names the Java class %s, which Moldau cannot run; remove it and set %s", name, class, endpointSetting)
		}
	}
	endpoint, err := url.Parse(get(endpointSetting))
	if err != nil || !slices.Contains([]string{"https", "http", "file"}, endpoint.Scheme) {
		return nil, errors.New("OAUTHBEARER authentication needs an https, http or file URL in " + endpointSetting)
	}
	m := &saslMechanism{onRejected: func() {}, extensions: map[string]string{}}
	for option, value := range jaasOptions {
		if name, ok := strings.CutPrefix(option, "extension_"); ok {
			m.extensions[name] = value
		}
	}
	if endpoint.Scheme == "file" {
		m.token = func(context.Context) (string, error) {
			text, err := textfile.ReadFile(fileurl.Path(cmp.Or(endpoint.Path, endpoint.Opaque)))
			return strings.TrimSpace(string(text)), err
		}
		return m, nil
	}
	p, err := newTokenEndpointClient(endpoint, get, jaasOptions)
	if err != nil {
		return nil, err
	}
	cache := newTokenCache(p.requestToken)
	m.token, m.onRejected = cache.getOrRenewToken, cache.markTokenRejected
	return m, nil
}

func (*saslMechanism) Name() string { return "OAUTHBEARER" }

func (m *saslMechanism) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	token, err := m.token(ctx)
	if err != nil {
		// Include only the text of err, and do not wrap it. Callers could otherwise mistake a network
		// error of the identity provider for a network error of the broker.
		return nil, nil, fmt.Errorf("%w: %s", ErrNoToken, err.Error())
	}
	_, message, err := oauth.Auth{Token: token, Extensions: m.extensions}.AsMechanism().Authenticate(ctx, host)
	return &saslSession{onRejected: m.onRejected}, message, err
}

// saslSession is the client's state during one login. Unlike the OAUTHBEARER session of the franz-go
// library, it sends an acknowledgement when the broker rejects the token (RFC 7628, section 3.2.3).
// The broker sends its error code and reason only after this acknowledgement.
type saslSession struct {
	onRejected func()
	rejected   bool
}

func (s *saslSession) Challenge(reply []byte) (done bool, message []byte, err error) {
	switch {
	case s.rejected:
		return false, nil, errors.New("the broker rejected the token, but did not end the authentication exchange")
	case len(reply) == 0:
		return true, nil, nil
	}
	s.rejected = true
	s.onRejected()
	return false, []byte{1}, nil
}
