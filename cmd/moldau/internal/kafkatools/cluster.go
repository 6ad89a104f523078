package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

var clusterCommand = &commandSpec{prog: "kafka-cluster", help: "Show information about a cluster.", subs: []*commandSpec{
	{prog: "kafka-cluster cluster-id", help: "Print the id of the cluster.", params: commonClusterArgSpecs()},
	{prog: "kafka-cluster unregister", help: "Remove the registration of a broker.", params: append(commonClusterArgSpecs(),
		argumentSpec{long: "--id", short: "-i", required: true, help: "the broker's id"})},
	{prog: "kafka-cluster list-endpoints", help: "Print the addresses of the brokers.", params: append(commonClusterArgSpecs(),
		argumentSpec{long: "--include-fenced-brokers", flag: true, help: "also those that are fenced"})},
	{prog: "kafka-cluster api-versions", help: "Print the API versions of the brokers.", params: commonClusterArgSpecs()},
	{prog: "kafka-cluster unregister-controller", help: "Remove the registration of a controller.", params: append(commonClusterArgSpecs(),
		argumentSpec{long: "--id", short: "-i", required: true, help: "the controller's id"})},
}}

// commonClusterArgSpecs returns the parameters that all kafka-cluster subcommands share.
func commonClusterArgSpecs() []argumentSpec {
	return []argumentSpec{
		{long: "--config", help: "the older name of --command-config"},
		{long: "--command-config", short: "-c", help: "a properties file for the admin client"},
		{long: "--bootstrap-server", short: "-b", help: "bootstrap brokers, HOST:PORT[,...]"},
		{long: "--bootstrap-controller", short: "-C", refused: "use --bootstrap-server"},
	}
}

// runKafkaCluster implements the kafka-cluster command.
func runKafkaCluster(ctx context.Context, e *Env, args []string) error {
	p, err := clusterCommand.parse(e, args)
	if _, ok := errors.AsType[*exitError](err); ok {
		return &exitError{1} // Exits with 1 even for --help, unlike Kafka's other argparse4j tools.
	}
	if err != nil {
		return err
	}
	return e.exitWithExceptionMessage(dispatchClusterSubcommand(ctx, e, p))
}

func dispatchClusterSubcommand(ctx context.Context, e *Env, p *parsedArgs) error {
	sub := clusterCommand.findSubcommand(p.command)
	if !p.has("--bootstrap-server") {
		return sub.exitWithUsageError(e, "one of the arguments --bootstrap-server/-b --bootstrap-controller/-C is required")
	}
	var id int64
	if p.has("--id") {
		var err error
		if id, err = strconv.ParseInt(p.stringValue("--id"), 10, 32); err != nil {
			return sub.exitWithUsageError(e, "argument --id/-i: could not convert '%s' to Integer (For input string: %[1]q)", p.stringValue("--id"))
		}
	}
	call := "listNodes"
	if p.command == "unregister" {
		call = "unregisterBroker"
	}
	cl, err := connectAdminClient(ctx, e, p, call)
	if err != nil {
		return err
	}
	defer cl.Close()
	switch p.command {
	case "cluster-id":
		err = printClusterID(ctx, e.Out, cl)
	case "unregister":
		err = unregisterBroker(ctx, e, cl, int32(id))
	case "unregister-controller":
		err = unregisterController(ctx, e, cl, int32(id))
	case "api-versions":
		var brokers kadm.BrokerDetails
		if brokers, err = cl.ListBrokers(ctx); err == nil {
			printAPIVersions(ctx, e, cl, brokers)
		}
	case "list-endpoints":
		err = listEndpoints(ctx, e.Out, cl, p.has("--include-fenced-brokers"))
	}
	return wrapInExecutionException(err)
}

// connectAdminClient connects to the cluster given by --bootstrap-server. call is the name of the
// tool's first request. It appears in the error message if no broker responds.
func connectAdminClient(ctx context.Context, e *Env, p *parsedArgs, call string) (*client.Client, error) {
	file := p.stringValue("--command-config")
	if p.has("--config") {
		if file != "" {
			return nil, exitWithMessage(e, "--config and --command-config cannot be specified together.")
		}
		fmt.Fprintln(e.Out, "Option --config has been deprecated and will be removed in a future version. Use --command-config instead.")
		file = p.stringValue("--config")
	}
	return e.connectAdminTo(ctx, p.stringValue("--bootstrap-server"), file, call)
}

// wrapInExecutionException wraps a request's error in an ExecutionException, as Kafka's Java tools
// do, so that the printed message includes the name of the original exception.
// It returns nil if err is nil.
func wrapInExecutionException(err error) error {
	if err == nil {
		return nil
	}
	return &javaException{"java.util.concurrent.ExecutionException", toJavaException(err).String()}
}

func printClusterID(ctx context.Context, w io.Writer, cl *client.Client) error {
	meta, err := cl.BrokerMetadata(ctx)
	if err != nil {
		return err
	}
	if meta.Cluster == "" {
		fmt.Fprintln(w, "No cluster ID found. The Kafka version is probably too old.")
		return nil
	}
	fmt.Fprintln(w, "Cluster ID:", meta.Cluster)
	return nil
}

// unregisterBroker removes the registration of a broker.
func unregisterBroker(ctx context.Context, e *Env, cl *client.Client, id int32) error {
	req := &kmsg.UnregisterBrokerRequest{BrokerID: id}
	resp, err := client.SendRequest[*kmsg.UnregisterBrokerResponse](ctx, cl, req)
	if client.IsUnsupportedAPIError(err) {
		fmt.Fprintln(e.Out, "The target cluster does not support the broker unregistration API.")
		return nil
	}
	if err == nil {
		err = client.ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		e.printLogLine("ERROR", "org.apache.kafka.clients.admin.KafkaAdminClient",
			fmt.Sprintf("[AdminClient clientId=adminclient-1] Unregister broker request for broker ID %d failed: %s", id, toJavaException(err).message))
		return err
	}
	fmt.Fprintf(e.Out, "Broker %d is no longer registered.\n", id)
	return nil
}

// unregisterController removes the registration of a controller (KIP-1312).
func unregisterController(ctx context.Context, e *Env, cl *client.Client, id int32) error {
	err := cl.UnregisterController(ctx, id)
	if err == nil {
		fmt.Fprintf(e.Out, "Controller %d is no longer registered.\n", id)
	}
	return err
}

func listEndpoints(ctx context.Context, w io.Writer, cl *client.Client, fenced bool) error {
	req := &kmsg.DescribeClusterRequest{EndpointType: 1, IncludeFencedBrokers: fenced}
	resp, err := client.SendRequest[*kmsg.DescribeClusterResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	if err := client.ErrorFromCode(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	client.SortBy(resp.Brokers, func(x kmsg.DescribeClusterResponseBroker) int32 { return x.NodeID })
	host, rack := 0, 0
	for _, b := range resp.Brokers {
		host = max(host, len(b.Host))
		rack = max(rack, len(stringOrDefault(b.Rack, "")))
	}
	rack = cmp.Or(rack, 10)
	line := func(id, at, port, where, state, kind any) {
		fmt.Fprintf(w, "%-10v %-*v %-10v %-*v %-10v %-15v\n", id, host, at, port, rack, where, state, kind)
	}
	line("ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE")
	for _, b := range resp.Brokers {
		where, state := stringOrDefault(b.Rack, "null"), "unfenced"
		if b.IsFenced {
			state = "fenced"
		}
		line(b.NodeID, b.Host, b.Port, where, state, "broker")
	}
	return nil
}
