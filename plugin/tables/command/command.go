// Package command does the work of `moldau tables`, as a client of the cluster. Package cli parses the flags, asks the user for consent
// and prints the results. Texts that this package returns may quote records, so escape them before printing them to a terminal.
package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// pause is how long a command waits before it repeats a request to the brokers.
const pause = 200 * time.Millisecond

// NotFoundError means that the topic or its table does not exist.
type NotFoundError struct{ What string }

func (e *NotFoundError) Error() string { return e.What }

func isNotFound(err error) bool {
	_, ok := errors.AsType[*NotFoundError](err)
	return ok
}

// untilAnswered retries a failing call for about five seconds, because a broker may be starting or may have outdated metadata.
func untilAnswered(ctx context.Context, call func() error) (last error) {
	_ = retry.Policy{Pause: retry.Every(pause), Tries: 25, IsFinal: isFinal}.Do(ctx, func() error {
		err := call()
		// Keep the previous error if this call has failed only because ctx has ended. The previous one says what is really wrong.
		if last == nil || ctx.Err() == nil || err == nil {
			last = err
		}
		return err
	})
	return last
}

func isFinal(err error) bool {
	_, isRefusal := errors.AsType[*client.TablesRefusal](err)
	return isRefusal || errors.Is(err, client.ErrNoTables) || isNotFound(err) || errors.Is(err, kerr.TopicAuthorizationFailed)
}

// askAnyBroker sends a request to one broker after another, until a broker accepts it or rejects it permanently.
func askAnyBroker(ctx context.Context, cl *client.Client, q tablestate.Request) error {
	return untilAnswered(ctx, func() error {
		m, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{q.Topic})
		if err != nil {
			return err
		}
		failures := []error{}
		for _, b := range m.Brokers {
			if _, err = cl.AskTables(ctx, b.NodeID, q); err == nil || isFinal(err) {
				return err
			}
			failures = append(failures, err)
		}
		return cmp.Or(append(failures, errors.New("no broker is running"))...)
	})
}

func readTopic(ctx context.Context, cl *client.Client, name string) (t kmsg.MetadataResponseTopic, _ error) {
	m, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{name})
	switch {
	case err != nil:
		return t, err
	case len(m.Topics) != 1 || m.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code:
		return t, &NotFoundError{fmt.Sprintf("there is no topic %s; `moldau topics` lists them", name)}
	}
	if err := client.ErrorFromCode(m.Topics[0].ErrorCode, nil); err != nil {
		return t, fmt.Errorf("topic %s: %w", name, err)
	}
	return m.Topics[0], nil
}

// Table is the table of a topic, or of a deleted topic with the same name.
type Table struct {
	tablestate.Table
	StoreURL string // The brokers' moldau.tables.url.
	head     *plan.Head
}

// NewNoTableError returns the error for a topic without a table.
func NewNoTableError(topic string) error {
	return &NotFoundError{fmt.Sprintf("the topic %s has no table; `moldau tables status` lists the tables", topic)}
}

// Read returns the table of a topic.
func Read(ctx context.Context, cl *client.Client, topic string) (t Table, _ error) {
	var all client.Tables
	err := untilAnswered(ctx, func() (err error) {
		all, err = cl.AskAllTables(ctx, tablestate.Request{Action: tablestate.Status, Topic: topic})
		return err
	})
	if err != nil {
		return t, err
	}
	if len(all.Tables) == 0 {
		return t, NewNoTableError(topic)
	}
	// Existing tables come first in the list, so an empty id here means that the topic's table is not created yet.
	if all.Tables[0].ID == "" {
		return t, &NotFoundError{fmt.Sprintf("the topic %s has no table yet, but gets one as soon as it can; see `moldau tables status %[1]s`, or prevent it with: moldau topics alter %[1]s --unset %s",
			topic, config.Table)}
	}
	t.Table, t.StoreURL = all.Tables[0], all.URL
	t.head, err = plan.DecodeHead(t.Head)
	return t, err
}

// Sample shows which columns and rows a topic's newest records would give, and stores nothing. It asks each leader until one has records.
func Sample(ctx context.Context, cl *client.Client, topic, mode string) (sample *tablestate.Sample, err error) {
	err = untilAnswered(ctx, func() error {
		t, err := readTopic(ctx, cl, topic)
		if err != nil {
			return err
		}
		asked := map[int32]bool{-1: true}
		for _, p := range t.Partitions {
			if asked[p.Leader] || sample != nil && sample.Rows > 0 {
				continue
			}
			r, err := cl.AskTables(ctx, p.Leader, tablestate.Request{Action: tablestate.Preview, Topic: topic, Mode: mode})
			if err != nil {
				return err
			}
			asked[p.Leader], sample = true, r.Preview
		}
		if sample == nil {
			return fmt.Errorf("no partition of %s has a leader", topic)
		}
		return nil
	})
	return sample, err
}
