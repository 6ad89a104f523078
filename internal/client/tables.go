package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/tagged/tablestate"
)

// ErrNoTables means that a broker has no service for tables.
var ErrNoTables = errors.New("it has no tables; they need Moldau with the setting " + config.TablesURL)

// A TablesRefusal is an answer of a broker that the same request would get again.
type TablesRefusal struct{ Message string }

func (e *TablesRefusal) Error() string { return e.Message }

// AskTables sends a request about tables to one broker.
func (cl *Client) AskTables(ctx context.Context, broker int32, q tablestate.Request) (tablestate.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	req := kmsg.NewPtrDescribeClusterRequest()
	tablestate.RequestField.Put(&req.UnknownTags, q)
	resp, err := req.RequestWith(ctx, cl.Raw.Broker(int(broker)))
	if err != nil {
		return tablestate.Reply{}, fmt.Errorf("broker %d: %w", broker, err)
	}
	return readTablesReply(resp, fmt.Sprint("broker ", broker))
}

func readTablesReply(resp *kmsg.DescribeClusterResponse, sender string) (tablestate.Reply, error) {
	switch r, ok := tablestate.ReplyField.Get(&resp.UnknownTags); {
	case !ok:
		return r, fmt.Errorf("%s: %w", sender, ErrNoTables)
	case r.Error == "":
		return r, nil
	case r.IsTemporary:
		return r, fmt.Errorf("%s: %s", sender, r.Error)
	default:
		return r, &TablesRefusal{r.Error}
	}
}

// Tables is what all brokers say about some tables.
type Tables struct {
	URL string // moldau.tables.url; empty if there are no tables.
	// Tables are sorted by name. Each has the lag of all partitions, and the first trouble of any broker.
	Tables []tablestate.Table
	// Unanswered has the errors of the brokers that have given no answer. Their partitions are missing in the lags.
	Unanswered error
}

// AskAllTables sends a Status or a Flush to all brokers. It fails if none answers.
func (cl *Client) AskAllTables(ctx context.Context, q tablestate.Request) (all Tables, _ error) {
	m, err := cl.ReadMetadata(ctx, AnyBroker, []string{cmp.Or(q.Topic, config.TablesTopic)})
	if err != nil {
		return all, err
	}
	var brokers []int32
	for _, b := range m.Brokers {
		brokers = append(brokers, b.NodeID)
	}
	return cl.AskTablesOf(ctx, brokers, q)
}

// AskTablesOf is AskAllTables for some brokers.
func (cl *Client) AskTablesOf(ctx context.Context, brokers []int32, q tablestate.Request) (all Tables, _ error) {
	replies, failures := make([]tablestate.Reply, len(brokers)), make([]error, len(brokers))
	var asking sync.WaitGroup
	for i, id := range brokers {
		asking.Go(func() { replies[i], failures[i] = cl.AskTables(ctx, id, q) })
	}
	asking.Wait()
	if !slices.Contains(failures, nil) {
		return all, cmp.Or(append(failures, errors.New("no broker is running"))...)
	}
	all.Unanswered = errors.Join(failures...)
	found := map[[2]string]tablestate.Table{}
	for i, r := range replies {
		all.URL = cmp.Or(all.URL, r.URL)
		for _, t := range r.Tables {
			if t.Trouble != "" {
				t.Trouble = fmt.Sprintf("broker %d: %s", brokers[i], t.Trouble)
			}
			key := [2]string{t.Topic, t.ID}
			found[key] = joinTables(found[key], t)
		}
	}
	all.Tables = slices.SortedFunc(maps.Values(found), func(a, b tablestate.Table) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Topic, b.Topic), cmp.Compare(b.ID, a.ID))
	})
	// One broker may have seen a new table, and another not yet.
	all.Tables = slices.DeleteFunc(all.Tables, func(t tablestate.Table) bool {
		return t.ID == "" && t.Trouble == "" && slices.ContainsFunc(slices.Collect(maps.Values(found)), func(other tablestate.Table) bool {
			return other.Topic == t.Topic && other.ID != "" && other.Mode == t.Mode
		})
	})
	return all, nil
}

func joinTables(a, b tablestate.Table) tablestate.Table {
	joined := b
	if a.Serial > b.Serial {
		joined = a
	}
	joined.LagOffsets, joined.LagSeconds = a.LagOffsets+b.LagOffsets, max(a.LagSeconds, b.LagSeconds)
	joined.Confirmed = slices.Concat(a.Confirmed, b.Confirmed)
	joined.Cause, joined.Trouble = cmp.Or(a.Cause, b.Cause), cmp.Or(a.Trouble, b.Trouble)
	joined.IsTopicDeleted = b.IsTopicDeleted && (a.IsTopicDeleted || a.Topic == "") // A broker may not know a new topic yet.
	return joined
}

// TableMode tells whether the deletion of a topic would end a table. It returns the topic's moldau.table if that is on,
// config.TableOff if a table is paused, and else "". Missing rights are no error, because a deletion needs none of them.
func (cl *Client) TableMode(ctx context.Context, topic string) (string, error) {
	r := TopicResource(topic)
	switch found, err := cl.ReadSettings(ctx, AnyBroker, []Resource{r}, config.Table); {
	case errors.Is(err, kerr.InvalidTopicException):
		return "", nil
	case errors.Is(err, kerr.TopicAuthorizationFailed):
	case err != nil:
		return "", err
	case found[r] == nil:
		return "", errors.New("the broker's answer lacks the topic")
	case config.AsksForTable(found[r][config.Table].Value):
		return found[r][config.Table].Value, nil
	}
	return cl.tableModeByStatus(ctx, topic)
}

func (cl *Client) tableModeByStatus(ctx context.Context, topic string) (string, error) {
	versions, err := SendToBroker[*kmsg.ApiVersionsResponse](ctx, cl, AnyBroker, newVersionsRequest())
	if err != nil || !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.DescribeCluster.Int16() }) {
		return "", err // Before Kafka 2.8.
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	tablestate.RequestField.Put(&req.UnknownTags, tablestate.Request{Action: tablestate.Status, Topic: topic})
	resp, err := SendToBroker[*kmsg.DescribeClusterResponse](ctx, cl, AnyBroker, req)
	if err != nil {
		return "", err
	}
	reply, err := readTablesReply(resp, "a broker")
	if _, isRefusal := errors.AsType[*TablesRefusal](err); isRefusal || errors.Is(err, ErrNoTables) {
		return "", nil
	}
	for _, t := range reply.Tables {
		if !t.IsTopicDeleted {
			return t.Mode, nil
		}
	}
	return "", err
}
