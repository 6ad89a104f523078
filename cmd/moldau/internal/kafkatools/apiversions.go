package kafkatools

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

var apiVersionOptions = []optionSpec{
	bootstrapServer,
	adminConfig,
}

// clientAPIs are the ranges of API keys that Kafka 4.4's clients know.
// kafka-broker-api-versions lists all of these APIs, even if the broker does not support them.
var clientAPIs = [][2]int16{
	{0, 3}, {8, 51}, {55, 55}, {57, 57}, {60, 61}, {64, 66}, {68, 69}, {71, 72}, {74, 81}, {83, 94},
}

const apiVersionsClient = "admin-1"

// runKafkaBrokerAPIVersions implements kafka-broker-api-versions. Unlike the other tools, it does not wait
// for a broker to become available, because health checks need an immediate result.
func runKafkaBrokerAPIVersions(ctx context.Context, e *Env, args []string) error {
	o, err := e.parseArgs(apiVersionOptions, args, "This tool helps to retrieve broker version information.")
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	if err := e.checkRequiredOptions(o, "bootstrap-server"); err != nil {
		return err
	}
	if err := o.validateValues("command-config", "bootstrap-server"); err != nil {
		return e.exitWithExceptionMessage(err)
	}
	settings, err := loadProperties(o.stringValue("command-config"))
	var seeds []string
	if err == nil {
		seeds, err = e.parseBootstrapServers(ctx, o.stringValue("bootstrap-server"))
	}
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	cl, err := e.connect(ctx, connectionConfig{
		seeds: seeds, settings: settings, clientID: apiVersionsClient, opts: []kgo.Opt{kgo.RequestRetries(0)},
	})
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	defer cl.Close()
	brokers, err := cl.ListBrokers(ctx)
	if client.IsLoginError(err) {
		return e.exitWithExceptionMessage(err)
	}
	if err != nil {
		return e.reportMetadataRequestFailure(seeds)
	}
	printAPIVersions(ctx, e, cl, brokers)
	return nil
}

func newAPIVersionsRequest() *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "moldau", kafkaVersion
	return req
}

// printAPIVersions asks each broker for its API versions and prints them.
func printAPIVersions(ctx context.Context, e *Env, cl *client.Client, brokers kadm.BrokerDetails) {
	client.SortBy(brokers, func(x kadm.BrokerDetail) int32 { return x.NodeID })
	for _, b := range brokers {
		node := formatBrokerNode(b.NodeID, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), b.Rack)
		resp, err := cl.Raw.Broker(int(b.NodeID)).Request(ctx, newAPIVersionsRequest())
		if err != nil {
			fmt.Fprintf(e.Out, "%s -> ERROR: %v\n", node, err)
			continue
		}
		fmt.Fprintf(e.Out, "%s -> %s\n", node, formatAPIVersions(resp.(*kmsg.ApiVersionsResponse)))
	}
}

// formatBrokerNode formats a broker's address, id and rack as Kafka's Java client does.
func formatBrokerNode(id int32, addr string, rack *string) string {
	return fmt.Sprintf("%s (id: %d rack: %s isFenced: false)", addr, id, stringOrDefault(rack, "null"))
}

// reportMetadataRequestFailure prints that none of the bootstrap servers has answered.
func (e *Env) reportMetadataRequestFailure(seeds []string) error {
	nodes := make([]string, len(seeds))
	for i, seed := range seeds {
		nodes[i] = formatBrokerNode(int32(-1-i), seed, nil)
		e.warnBrokerUnavailable("LegacyAdminClient", apiVersionsClient, -1-i, seed)
	}
	return exitWithMessage(e, "Request METADATA failed on brokers [%s]", strings.Join(nodes, ", "))
}

// formatAPIVersions formats the supported versions of a broker, sorted by API key.
func formatAPIVersions(resp *kmsg.ApiVersionsResponse) string {
	lines := map[int16]string{}
	for _, r := range clientAPIs {
		for key := r[0]; key <= r[1]; key++ {
			lines[key] = fmt.Sprintf("%s(%d): UNSUPPORTED", apiName(key), key)
		}
	}
	for _, k := range resp.ApiKeys {
		versions := strconv.Itoa(int(k.MinVersion))
		if k.MaxVersion != k.MinVersion {
			versions += " to " + strconv.Itoa(int(k.MaxVersion))
		}
		req := kmsg.RequestForKey(k.ApiKey)
		switch {
		case req == nil:
			lines[k.ApiKey] = fmt.Sprintf("UNKNOWN(%d): %s", k.ApiKey, versions)
		case req.MaxVersion() < k.MinVersion:
			lines[k.ApiKey] = fmt.Sprintf("%s(%d): %s [unusable: node too new]", apiName(k.ApiKey), k.ApiKey, versions)
		default:
			lines[k.ApiKey] = fmt.Sprintf("%s(%d): %s [usable: %d]", apiName(k.ApiKey), k.ApiKey, versions, min(req.MaxVersion(), k.MaxVersion))
		}
	}
	var texts []string
	for _, key := range slices.Sorted(maps.Keys(lines)) {
		texts = append(texts, lines[key])
	}
	return "(\n\t" + strings.Join(texts, ",\n\t") + "\n)"
}

// apiName returns the name of an API in Kafka's spelling, for example "SaslHandshake" where
// franz-go writes "SASLHandshake".
func apiName(key int16) string {
	return strings.NewReplacer("ID", "Id", "ACLs", "Acls", "SASL", "Sasl", "SCRAM", "Scram", "PartitionAssignments", "PartitionReassignments").Replace(kmsg.NameForKey(key))
}
