package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/internal/auth/kerberos"
	"github.com/moldau-broker/moldau/internal/auth/keystore"
	"github.com/moldau-broker/moldau/internal/auth/oauthlogin"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
)

// SetupTimeout is the default time limit for opening a connection. It equals Kafka's default for
// socket.connection.setup.timeout.ms.
const SetupTimeout = 10 * time.Second

// SecurityOptions converts the TLS and SASL settings of a Kafka client to franz-go options. The
// result is empty for PLAINTEXT. setupTimeout limits the time to open a TLS connection.
func SecurityOptions(settings map[string]string, setupTimeout time.Duration) (opts []kgo.Opt, _ error) {
	login, err := ReadLogin(settings, retry.Redial(new(net.Dialer).DialContext), setupTimeout)
	if err != nil {
		return nil, err
	}
	if login.UsesTLS {
		opts = append(opts, kgo.Dialer(login.Dial))
	}
	if login.SASL != nil {
		opts = append(opts, kgo.SASL(login.SASL))
	}
	return opts, nil
}

// Login is how a Kafka client reaches a cluster.
type Login struct {
	Bootstrap []string // From bootstrap.servers.
	UsesTLS   bool
	Dial      retry.DialFunc // With TLS, if UsesTLS is true.
	SASL      sasl.Mechanism // Nil for none.
}

// ReadLogin reads the settings of a Kafka client, and the files that they name. dial opens a plain connection.
func ReadLogin(settings map[string]string, dial retry.DialFunc, setupTimeout time.Duration) (Login, error) {
	settings, err := config.ResolveProviderReferences(settings)
	if err != nil {
		return Login{}, err
	}
	get := keystore.NewClientSettingLookup(settings)
	usesTLS, usesSASL, err := ParseSecurityProtocol(get("security.protocol"))
	if err != nil {
		return Login{}, err
	}
	login := Login{Bootstrap: config.SplitList(settings["bootstrap.servers"]), UsesTLS: usesTLS, Dial: dial}
	if usesTLS {
		stores, err := keystore.Load(get)
		if err != nil {
			return Login{}, err
		}
		login.Dial = tlsDialer{stores, get, dial, setupTimeout}.dial
	}
	if usesSASL {
		login.SASL, err = newSASLMechanism(get)
	}
	return login, err
}

// ParseSecurityProtocol parses the setting security.protocol. An empty value means PLAINTEXT.
func ParseSecurityProtocol(text string) (usesTLS, usesSASL bool, err error) {
	switch name := strings.ToUpper(strings.TrimSpace(text)); name {
	case "", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL":
		return strings.HasSuffix(name, "SSL"), strings.HasPrefix(name, "SASL"), nil
	}
	return false, false, fmt.Errorf("security.protocol cannot be %q; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", text)
}

// errHandshake marks a TLS handshake that the client has ended, usually because of the broker's certificate.
var errHandshake = errors.New("TLS handshake failed")

// tlsDialer opens TLS connections. It is safe for concurrent use.
type tlsDialer struct {
	stores  keystore.KeyAndTrustStores
	get     keystore.SettingLookup
	plain   retry.DialFunc
	timeout time.Duration
}

func (d tlsDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	cfg, err := d.stores.ClientTLSConfig(d.get, host)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errHandshake, err)
	}
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	plain, err := d.plain(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(plain, cfg)
	if err = conn.HandshakeContext(ctx); err == nil {
		return conn, nil
	}
	plain.Close()
	// A closed connection is returned as an ordinary network error, not as errHandshake, so that the
	// client retries. A retry can succeed, because a proxy closes connections while the broker behind
	// it is still starting.
	if ctx.Err() != nil || isNetworkError(err) || errors.Is(err, io.EOF) {
		return nil, err
	}
	return nil, fmt.Errorf("%s: %w: %w", addr, errHandshake, err)
}

func newSASLMechanism(get keystore.SettingLookup) (sasl.Mechanism, error) {
	name := cmp.Or(get("sasl.mechanism"), kerberos.Mechanism) // Kafka's default.
	if !slices.Contains([]string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", kerberos.Mechanism}, name) {
		return nil, fmt.Errorf("sasl.mechanism=%s is not supported by moldau's tools: use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI", name)
	}
	module, err := readJAASLoginModule(get("sasl.jaas.config"))
	if err != nil {
		return nil, err
	}
	auth := scram.Auth{
		User: module.Options["username"], Pass: module.Options["password"], IsToken: strings.EqualFold(module.Options["tokenauth"], "true"),
	}
	switch {
	case name == kerberos.Mechanism:
		return newKerberosMechanism(module, get("sasl.kerberos.service.name"))
	case name == "OAUTHBEARER" && module.Class == jaas.OAuthBearerModule:
		return oauthlogin.NewMechanism(get, module.Options)
	case name == "OAUTHBEARER":
		return nil, fmt.Errorf("sasl.mechanism=OAUTHBEARER needs the login module %s, not %s", jaas.OAuthBearerModule, module.Class)
	case module.Class != jaas.PlainModule && module.Class != jaas.SCRAMModule:
		return nil, fmt.Errorf("the login module %s is not supported by moldau's tools: use %s or %s", module.Class, jaas.PlainModule, jaas.SCRAMModule)
	case auth.User == "" || auth.Pass == "":
		return nil, fmt.Errorf("the login module %s needs the options username and password", module.Class)
	case name == "PLAIN":
		return plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism(), nil
	case name == "SCRAM-SHA-256":
		return auth.AsSha256Mechanism(), nil
	}
	return auth.AsSha512Mechanism(), nil
}

// newKerberosMechanism reads the krb5.conf that KAFKA_OPTS names, as Kafka's tools do, or that of kinit.
func newKerberosMechanism(module jaas.LoginModule, serviceName string) (sasl.Mechanism, error) {
	if module.Class != jaas.KerberosModule {
		return nil, fmt.Errorf("sasl.mechanism is GSSAPI by default, which needs the login module %s; for %s, set sasl.mechanism", jaas.KerberosModule, module.Class)
	}
	path := cmp.Or(os.Getenv("KRB5_CONFIG"), kerberos.DefaultConfigFile)
	if option := regexp.MustCompile(`-Djava\.security\.krb5\.conf=(\S+)`).FindStringSubmatch(os.Getenv("KAFKA_OPTS")); option != nil {
		path = option[1]
	}
	c, err := kerberos.LoadConfig(path)
	if err != nil {
		return nil, fmt.Errorf("GSSAPI needs a krb5.conf (KRB5_CONFIG): %w", err)
	}
	login, err := kerberos.NewLogin(c, module.Options)
	if err != nil {
		return nil, err
	}
	return kerberos.NewInitiator(login, serviceName)
}

var jaasFileOption = regexp.MustCompile(`-Djava\.security\.auth\.login\.config==?(\S+)`)

// readJAASLoginModule parses the value of sasl.jaas.config. If that is empty, it reads the JAAS file that
// the variable KAFKA_OPTS names, as Kafka's tools do.
func readJAASLoginModule(setting string) (jaas.LoginModule, error) {
	if setting != "" {
		module, err := jaas.ParseLoginModule(setting)
		if err != nil {
			return jaas.LoginModule{}, fmt.Errorf("sasl.jaas.config: %w", err)
		}
		return module, nil
	}
	option := jaasFileOption.FindStringSubmatch(os.Getenv("KAFKA_OPTS"))
	if option == nil {
		return jaas.LoginModule{}, errors.New("SASL needs a login module; set sasl.jaas.config")
	}
	text, err := textfile.ReadFile(option[1])
	if err != nil {
		return jaas.LoginModule{}, fmt.Errorf("the JAAS file of KAFKA_OPTS: %w", err)
	}
	sections, err := jaas.ParseFile(string(text))
	if err != nil {
		return jaas.LoginModule{}, fmt.Errorf("%s: %w", option[1], err)
	}
	if len(sections["KafkaClient"]) == 0 {
		return jaas.LoginModule{}, fmt.Errorf("%s has no section KafkaClient; add one, or set sasl.jaas.config", option[1])
	}
	return sections["KafkaClient"][0], nil
}

// IsTLSError reports whether the client or the broker has refused a TLS handshake.
func IsTLSError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return errors.Is(err, errHandshake) || ok && op.Op == "remote error" // crypto/tls reports the peer's alerts in this way.
}

// IsLoginError reports whether err is a failure of the TLS handshake or of SASL authentication. A
// retry does not fix such an error.
func IsLoginError(err error) bool {
	return IsTLSError(err) || errors.Is(err, oauthlogin.ErrNoToken) || errors.Is(err, kerberos.ErrNoTicket) || errors.Is(err, kerr.SaslAuthenticationFailed) ||
		errors.Is(err, kerr.UnsupportedSaslMechanism) || errors.Is(err, kerr.IllegalSaslState)
}

// CheckLogin connects to a broker once, and returns an error only if TLS or SASL fails. Producers and
// consumers need this check, because franz-go retries a failed login in the background and does not
// report the failure.
func CheckLogin(ctx context.Context, cl *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, SetupTimeout)
	defer cancel()
	if err := cl.Ping(ctx); IsLoginError(err) {
		return err
	}
	return nil
}
