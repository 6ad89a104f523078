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

	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/protocol/config"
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
	return cl.AskTablesOf(ctx, LiveBrokers(m), q)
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

// TableModes tells which tables the deletion of some topics would end. It returns moldau.table by topic, and config.TableOff for a
// table that is paused. Missing rights are no error, because a deletion needs none of them. Each request has the client's timeout.
func (cl *Client) TableModes(ctx context.Context, topics ...string) (map[string]string, error) {
	modes := map[string]string{}
	if len(topics) == 0 {
		return modes, nil
	}
	tables, err := cl.listTables(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, t := range tables {
		if !t.IsTopicDeleted && slices.Contains(topics, t.Topic) {
			modes[t.Topic] = t.Mode
		}
	}
	for _, topic := range topics {
		switch setting, err := cl.readTableSetting(ctx, topic); {
		case err != nil:
			return nil, fmt.Errorf("topic %s: %w", topic, err)
		case config.AsksForTable(setting.Value):
			modes[topic] = setting.Value
		case setting.IsOwn && modes[topic] == "":
			if _, err := cl.listTables(ctx, topic); err != nil { // Without the right Read, the list has left its table out.
				modes[topic] = config.TableOff
			}
		}
	}
	return modes, nil
}

func (cl *Client) readTableSetting(ctx context.Context, topic string) (Setting, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	r := TopicResource(topic)
	found, err := cl.ReadSettings(ctx, AnyBroker, []Resource{r}, config.Table)
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.InvalidTopicException):
		return Setting{}, nil
	case err == nil && found[r] == nil:
		return Setting{}, errors.New("it is missing from the broker's response")
	}
	return found[r][config.Table], err
}

// listTables asks any broker for the tables of a topic, or with "" for all. A cluster without the service has none.
func (cl *Client) listTables(ctx context.Context, topic string) ([]tablestate.Table, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	versions, err := SendToBroker[*kmsg.ApiVersionsResponse](ctx, cl, AnyBroker, newVersionsRequest())
	if err != nil || !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.DescribeCluster.Int16() }) {
		return nil, err // Kafka has that request since 2.8.
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	tablestate.RequestField.Put(&req.UnknownTags, tablestate.Request{Action: tablestate.Status, Topic: topic})
	resp, err := SendToBroker[*kmsg.DescribeClusterResponse](ctx, cl, AnyBroker, req)
	if err != nil {
		return nil, err
	}
	reply, err := readTablesReply(resp, "a broker")
	if errors.Is(err, ErrNoTables) {
		return nil, nil
	}
	return reply.Tables, err
}
