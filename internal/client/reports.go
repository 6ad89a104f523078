package client

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
)

// brokerAnswers is what the brokers say about themselves.
type brokerAnswers struct {
	nodestate.Answer

	// silent has the brokers that the metadata lists as up, but that do not answer. It lists a failed broker until
	// its session ends, and for ever if there is no quorum.
	silent map[int32]error
	dirs   []LogDir
}

func (cl *Client) askBrokersAboutThemselves(ctx context.Context, brokers []kmsg.MetadataResponseBroker) brokerAnswers {
	ctx, cancel := context.WithTimeout(ctx, cl.healthPatience())
	defer cancel()
	addresses := map[int32]string{}
	for _, b := range brokers {
		addresses[b.NodeID] = addressOf(b)
	}
	ids, a := slices.Collect(maps.Keys(addresses)), brokerAnswers{Answer: nodestate.NewAnswer()}
	var asking sync.WaitGroup
	// Without topics, the response does not list each replica.
	asking.Go(func() { a.dirs = cl.describeDirs(ctx, ids, scrubstate.Request{}, []kmsg.DescribeLogDirsRequestTopic{}) })
	answers, silent := AskBrokers(ids, func(id int32) (nodestate.Answer, error) { return cl.askForReports(ctx, addresses[id], nil) })
	asking.Wait()
	for _, reports := range answers {
		a.Add(reports)
	}
	a.silent = silent
	return a
}

func addressOf(b kmsg.MetadataResponseBroker) string {
	return net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
}

// askForReports uses a new connection, because an old one may still wait for an answer of the controller.
func (cl *Client) askForReports(ctx context.Context, address string, voters []int32) (nodestate.Answer, error) {
	fresh, err := kgo.NewClient(append(slices.Clone(cl.Raw.Opts()), kgo.SeedBrokers(address))...)
	if err != nil {
		return nodestate.Answer{}, err
	}
	defer fresh.Close()
	resp, err := nodestate.NewRequest(nodestate.Request{Voters: voters}).RequestWith(ctx, fresh.SeedBrokers()[0])
	switch {
	case IsUnsupportedAPIError(err): // The broker has answered ApiVersions.
		return nodestate.Answer{}, nil
	case err != nil:
		return nodestate.Answer{}, err
	}
	return nodestate.GetAnswer(resp), nil
}

// addReports gives the nodes their reports. It gets those of the voters that are no running brokers through a broker.
func (cl *Client) addReports(ctx context.Context, h *Health, a brokerAnswers) {
	var voters []int32
	via := ""
	for _, n := range h.Nodes {
		if _, reports := a.Reports[n.ID]; reports {
			via = n.Address
		} else if n.Broker != "up" && slices.Contains([]string{"leader", "voter", "lagging voter"}, n.Quorum) {
			voters = append(voters, n.ID)
		}
	}
	if via != "" && len(voters) > 0 {
		ctx, cancel := context.WithTimeout(ctx, cl.healthPatience())
		defer cancel()
		more, _ := cl.askForReports(ctx, via, voters) // Without them, a note says that less is known.
		a.Add(more)
	}
	for i := range h.Nodes {
		n := &h.Nodes[i]
		n.Version = a.Versions[n.ID]
		if n.Troubles, n.Reports = a.Reports[n.ID]; n.Broker == "up" && a.silent[n.ID] != nil {
			n.Broker = "no response"
			h.Brokers--
		}
	}
}

// DescribeVersions returns a text such as "0.4.0 on all nodes", or "0.4.0 on nodes 1, 2; unknown on node 3". It is empty if no
// node tells its version.
func (h *Health) DescribeVersions() string {
	const unknown = "unknown"
	nodes := map[string][]string{}
	for _, n := range h.Nodes {
		version := cmp.Or(n.Version, unknown)
		nodes[version] = append(nodes[version], strconv.Itoa(int(n.ID)))
	}
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(nodes)) {
		switch ids := nodes[version]; {
		case len(ids) == len(h.Nodes) && version == unknown:
		case len(ids) == len(h.Nodes):
			parts = append(parts, version+" on all nodes")
		case len(ids) == 1:
			parts = append(parts, version+" on node "+ids[0])
		default:
			parts = append(parts, version+" on nodes "+strings.Join(ids, ", "))
		}
	}
	return strings.Join(parts, "; ")
}
