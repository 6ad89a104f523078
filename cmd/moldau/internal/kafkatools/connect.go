package kafkatools

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Kafka's defaults for clients.
const (
	apiTimeout       = 60 * time.Second // default.api.timeout.ms
	reconnectBackoff = 50 * time.Millisecond
	reconnectAtMost  = time.Second
)

// properties holds client settings, keyed by Kafka's configuration names.
type properties map[string]string

// loadProperties reads a properties file. If the file name is empty, it returns no settings.
func loadProperties(file string) (properties, error) {
	if file == "" {
		return properties{}, nil
	}
	return config.ReadProperties(file)
}

// withOverrides returns a copy of p with the given key=value pairs applied. A pair without "=" sets
// its key to "".
func (p properties) withOverrides(pairs []string) properties {
	out := maps.Clone(p)
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		out[key] = value
	}
	return out
}

// valueOr returns a setting, even if it is empty, or the default if it is missing.
func (p properties) valueOr(name, without string) string {
	if value, ok := p[name]; ok {
		return value
	}
	return without
}

func (p properties) isTrue(name string, without bool) bool {
	return strings.EqualFold(strings.TrimSpace(p.valueOr(name, strconv.FormatBool(without))), "true")
}

// durationFromMillis parses a setting as a duration in milliseconds. It returns the given default if the
// setting is not a number.
func (p properties) durationFromMillis(name string, without time.Duration) time.Duration {
	n, err := strconv.ParseInt(strings.TrimSpace(p[name]), 10, 64)
	if err != nil {
		return without
	}
	return time.Duration(n) * time.Millisecond
}

func (p properties) connectionSetupTimeout() time.Duration {
	return p.durationFromMillis("socket.connection.setup.timeout.ms", client.SetupTimeout)
}

// securityOptions returns the client options for TLS and SASL.
func (e *Env) securityOptions(settings properties) ([]kgo.Opt, error) {
	p := properties{}
	maps.Copy(p, e.Login)
	maps.Copy(p, settings)
	opts, err := client.SecurityOptions(p, p.connectionSetupTimeout())
	if err != nil {
		return nil, newConfigException(err.Error())
	}
	return opts, nil
}

// newClientAndCheckLogin creates a producer or consumer. It fails if a broker refuses the login.
func (e *Env) newClientAndCheckLogin(ctx context.Context, seeds []string, settings properties, opts []kgo.Opt) (*kgo.Client, error) {
	security, err := e.securityOptions(settings)
	if err != nil {
		return nil, err
	}
	cl, err := kgo.NewClient(append(slices.Concat(opts, security), kgo.SeedBrokers(seeds...))...)
	if err != nil || len(security) == 0 {
		return cl, err
	}
	if err := client.CheckLogin(ctx, cl); err != nil {
		cl.Close()
		return nil, err
	}
	return cl, nil
}

// connectionConfig holds the parameters for connecting to a cluster.
type connectionConfig struct {
	seeds    []string // Bootstrap addresses, from Env.parseBootstrapServers.
	settings properties
	clientID string
	// call is the name of the tool's first request, as Kafka's Java admin client spells it. If no
	// broker responds, this name appears in the error message.
	call string
	opts []kgo.Opt
}

// adminConnection returns the connection of an admin client, from its bootstrap servers and the path of
// its properties file.
func (e *Env) adminConnection(ctx context.Context, servers, file string) (connectionConfig, error) {
	settings, err := loadProperties(file)
	if err != nil {
		return connectionConfig{}, err
	}
	seeds, err := e.parseBootstrapServers(ctx, servers)
	if err != nil {
		return connectionConfig{}, newKafkaException(noAdminClient)
	}
	return connectionConfig{seeds: seeds, settings: settings, clientID: "adminclient-1"}, nil
}

func (c connectionConfig) forCall(call string) connectionConfig {
	c.call = call
	return c
}

// connect creates a client and waits until a broker responds. Like Kafka's admin client, it gives
// up after default.api.timeout.ms (default 1 minute).
func (e *Env) connect(ctx context.Context, c connectionConfig) (*client.Client, error) {
	security, err := e.securityOptions(c.settings)
	if err != nil {
		return nil, err
	}
	timeout := c.settings.durationFromMillis("default.api.timeout.ms", apiTimeout)
	opts := slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(c.seeds...), kgo.ClientID(c.clientID), kgo.DialTimeout(c.settings.connectionSetupTimeout()),
	}, security, c.opts)
	cl, err := client.NewClient(timeout, opts...)
	if err != nil || c.call == "" {
		return cl, err
	}
	if err := e.waitForBroker(ctx, cl, c); err != nil {
		cl.Close()
		return nil, err
	}
	return cl, nil
}

// connectAdmin is adminConnection and connect, for the tools that do nothing between the two.
func (e *Env) connectAdmin(ctx context.Context, o *parsedOptions, call string) (*client.Client, error) {
	return e.connectAdminTo(ctx, o.stringValue("bootstrap-server"), o.stringValue("command-config"), call)
}

// connectAdminTo is connectAdmin with the values of --bootstrap-server and --command-config.
func (e *Env) connectAdminTo(ctx context.Context, servers, file, call string) (*client.Client, error) {
	connection, err := e.adminConnection(ctx, servers, file)
	if err != nil {
		return nil, err
	}
	cl, err := e.connect(ctx, connection.forCall(call))
	return cl, wrapInExecutionException(err)
}

// waitForBroker waits until a broker answers or refuses the login.
func (e *Env) waitForBroker(ctx context.Context, cl *client.Client, c connectionConfig) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	for backoff := reconnectBackoff; ; backoff = min(2*backoff, reconnectAtMost) {
		err := cl.Raw.Ping(ctx)
		if err == nil || client.IsLoginError(err) {
			return err
		}
		if _, ok := errors.AsType[*net.OpError](err); ok {
			e.warnBrokerUnavailable("AdminClient", c.clientID, -1, c.seeds[0])
		}
		if retry.Sleep(ctx, backoff) != nil {
			return &javaException{errorsPackage + "TimeoutException", "Timed out waiting for a node assignment. Call: " + c.call}
		}
	}
}

// warnBrokerUnavailable logs the same warning as Kafka's client when a bootstrap server does not
// accept connections. Kafka gives bootstrap servers the node IDs -1, -2 and so on.
func (e *Env) warnBrokerUnavailable(client, clientID string, node int, addr string) {
	e.printLogLine("WARN", "org.apache.kafka.clients.NetworkClient", fmt.Sprintf("[%s clientId=%s] Connection to node %d (%s) "+
		"could not be established. Node may not be available.", client, clientID, node, formatJavaSocketAddress(addr)))
}

// formatJavaSocketAddress returns an address as Java prints it, with its IP address.
func formatJavaSocketAddress(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if net.ParseIP(host) != nil {
		return "/" + addr
	}
	ips, err := net.LookupHost(host)
	if err != nil || len(ips) == 0 {
		return addr
	}
	return host + "/" + net.JoinHostPort(ips[0], port)
}

// serverPattern matches an item of bootstrap.servers, which may begin with a protocol.
var serverPattern = pattern.CompileOnUse(`^(?:[0-9a-zA-Z\-%._]*://)?\[?([0-9a-zA-Z\-%._:]*)\]?:([0-9]+)`)

// parseBootstrapServers parses bootstrap.servers. It logs a warning for each host that does not resolve, and
// fails if no host resolves. Call it only once, so that the warnings are not repeated.
func (e *Env) parseBootstrapServers(ctx context.Context, servers string) ([]string, error) {
	if e.viaZooKeeper {
		return e.findBrokersOfZooKeeper(ctx, servers)
	}
	var seeds []string
	for server := range strings.SplitSeq(servers, ",") {
		server = strings.TrimSpace(server)
		if server == "" {
			continue
		}
		m := serverPattern().FindStringSubmatch(server)
		if m == nil {
			return nil, newConfigException("Invalid url in bootstrap.servers: " + server)
		}
		if _, err := net.DefaultResolver.LookupHost(ctx, m[1]); err != nil {
			e.printLogLine("WARN", "org.apache.kafka.clients.ClientUtils",
				fmt.Sprintf("Couldn't resolve server %s from bootstrap.servers as DNS resolution failed for %s", server, m[1]))
			continue
		}
		seeds = append(seeds, net.JoinHostPort(m[1], m[2]))
	}
	if len(seeds) == 0 {
		return nil, newConfigException("No resolvable bootstrap urls given in bootstrap.servers")
	}
	return seeds, nil
}

func newConfigException(message string) error {
	return &javaException{"org.apache.kafka.common.config.ConfigException", message}
}

// The messages of Kafka's tools if invalid settings prevent them from creating a client. They omit the cause, because
// those tools show it only in the stack trace.
const (
	noAdminClient = "Failed to create new KafkaAdminClient"
	noProducer    = "Failed to construct kafka producer"
	noConsumer    = "Failed to construct kafka consumer"
)

// parseBase64ID parses an ID in Kafka's base64 format. Its error messages match Java's.
func parseBase64ID(s string) (id kafkaid.ID, err error) {
	if len(s) > 24 {
		return id, newIllegalArgumentException(fmt.Sprintf("Input string with prefix `%s` is too long to be decoded as a base64 UUID", s[:24]))
	}
	digits := strings.TrimRight(s, "=")
	b, err := base64.RawURLEncoding.DecodeString(digits)
	if at, ok := errors.AsType[base64.CorruptInputError](err); ok && int(at) < len(digits) && len(digits)%4 != 1 {
		return id, newIllegalArgumentException(fmt.Sprintf("Illegal base64 character %x", digits[at]))
	}
	if len(digits)%4 == 1 {
		return id, newIllegalArgumentException("Last unit does not have enough valid bits")
	}
	if len(b) != len(id) {
		return id, newIllegalArgumentException(fmt.Sprintf("Input string `%s` decoded as %d bytes, which is not equal to the expected 16 bytes "+
			"of a base64-encoded UUID", s, len(b)))
	}
	return kafkaid.ID(b), nil
}
