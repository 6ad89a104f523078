package registry

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/plugin/internal/journal"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
	"github.com/moldau-broker/moldau/protocol"
)

const (
	// readTimeout is how long a read waits for a leader. It does not apply while the topic is first loaded.
	readTimeout = 5 * time.Second
	// patience is how long a request waits for the leader before it tries the schemas that this node knows.
	patience = time.Second
)

// request is an HTTP request of a client that has logged in. Only its goroutine uses it.
type request struct {
	*registry

	ctx       context.Context
	http      *http.Request
	query     url.Values
	principal string
	context   string   // From the prefix /contexts/NAME of the path.
	args      []string // The variable parts of the path.
	isOwn     bool     // The node itself reads, and needs no right.
	hasTurn   bool     // Of the writer. All other writes of the node wait for this request.
}

// client names the owner of a share of the slots: the user, or without a login the address.
func (q *request) client() string {
	if q.principal == protocol.AnonymousPrincipal {
		return slots.ClientOf(q.http.RemoteAddr)
	}
	return q.principal
}

func (q *request) flag(name string) bool { return strings.EqualFold(q.query.Get(name), "true") }

func (q *request) filter() state.Filter {
	switch {
	case q.flag("deletedOnly"):
		return state.OnlyDeleted
	case q.flag("deleted"):
		return state.LiveAndDeleted
	}
	return state.Live
}

// subject returns the subject that the path names, or else its context. It is empty for the whole registry.
func (q *request) subject() string {
	if len(q.args) == 0 {
		return state.Qualify(q.context, "")
	}
	return state.Qualify(q.context, q.args[0])
}

// version returns the version that follows the subject in the path.
func (q *request) version() (int, error) {
	if strings.EqualFold(q.args[1], "latest") {
		return state.Latest, nil
	}
	n, err := strconv.ParseInt(strings.TrimSpace(q.args[1]), 10, 32)
	if err != nil || n < 1 && n != state.Latest {
		// The tests of Confluent's Python client look for the words of the first sentence.
		return 0, state.Errorf(state.InvalidVersion, "The specified version %.40q is not a valid version id. Use 1 to %d, or latest.", q.args[1], math.MaxInt32)
	}
	return int(n), nil
}

// page returns the elements that the parameters offset and limit ask for.
func page[T any](q *request, elements iter.Seq[T]) list {
	skip, _ := strconv.Atoi(q.query.Get("offset"))
	left, err := strconv.Atoi(q.query.Get("limit"))
	if err != nil || left <= 0 {
		left = math.MaxInt
	}
	return func(yield func(any) bool) {
		for e := range elements {
			if skip--; skip >= 0 {
				continue
			}
			if left--; !yield(e) || left == 0 {
				return
			}
		}
	}
}

// may reports whether the ACLs allow an operation on a subject. What stands for many subjects needs the right
// on the cluster.
func (q *request) may(op kmsg.ACLOperation, subject string, logDenial bool) bool {
	if q.authorize == nil || q.isOwn {
		return true
	}
	access := host.Access{Principal: q.principal, Request: q.http, Operation: op, LogDenial: logDenial}
	if _, name := state.Split(subject); name != "" {
		access.Topic = state.TopicOf(subject)
	}
	return q.authorize(access)
}

func (q *request) require(op kmsg.ACLOperation, subject string) error {
	if q.may(op, subject, len(subject) <= state.MaxSubjectBytes) { // A longer name would flood the log.
		return nil
	}
	if _, name := state.Split(subject); name == "" {
		return state.Errorf(state.Forbidden, "%s needs %s permission on the cluster.", q.principal, op)
	}
	return state.Errorf(state.Forbidden, "%s needs %s permission on the topic %s.", q.principal, op, state.TopicOf(subject))
}

// target returns the subject of the path, or the subject for which it is an alias. The client needs the right
// on both, because whoever may configure a subject can make it an alias of any other.
func (q *request) target(im *state.Image, op kmsg.ACLOperation) (string, error) {
	subject := q.subject()
	if _, name := state.Split(subject); name == "" {
		return "", state.Errorf(state.InvalidSubject, "%q is a context, not a subject.", q.args[0])
	}
	err := q.require(op, subject)
	if target := im.Target(subject); err == nil && target != subject {
		return target, q.require(op, target)
	}
	return subject, err
}

// namesakes yields the subjects of [state.Image.Namesakes] that the client may describe.
func (q *request) namesakes(im *state.Image, subject string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for other := range im.Namesakes(subject) {
			if q.may(kmsg.ACLOperationDescribe, other, false) && !yield(other) {
				return
			}
		}
	}
}

// visible leaves out the versions whose subjects the client may not describe.
func (q *request) visible(versions iter.Seq[*state.Version]) iter.Seq[*state.Version] {
	return func(yield func(*state.Version) bool) {
		for v := range versions {
			if q.may(kmsg.ACLOperationDescribe, v.Subject, false) && !yield(v) {
				return
			}
		}
	}
}

// A reading answers a request from an image. It may be called for several images.
type reading func(*state.Image) (any, error)

// readNewest answers from an image that has every change that was committed before the request.
func (q *request) readNewest(read reading) (any, error) {
	v, err := q.awaitNewest(readTimeout, nil)
	if err != nil {
		return nil, err
	}
	return read(v.State)
}

// awaitNewest catches up until it succeeds and the optional function accept returns nil.
func (q *request) awaitNewest(timeout time.Duration, accept func(context.Context, *view) error) (v *view, err error) {
	ctx := q.ctx
	if q.follower.Newest() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	err = journal.UntilAnswer(ctx, func() (err error) {
		if v, err = q.follower.CatchUp(ctx); err != nil || accept == nil {
			return err
		}
		return accept(ctx, v)
	})
	return v, q.explain(state.StoreFailed, "Try again, or ask another node", err)
}

// readKnown answers from what this node knows, if that has the schema. A consumer takes "not found" for a bad
// record, so that answer needs proof that the image is the newest.
func (q *request) readKnown(read reading) (answer any, err error) {
	if v := q.follower.Newest(); v != nil {
		if answer, err := read(v.State); err == nil {
			return answer, nil
		}
	}
	_, unavailable := q.awaitNewest(readTimeout, func(ctx context.Context, v *view) error {
		if answer, err = read(v.State); err == nil {
			return nil
		}
		return q.topic.ConfirmLeader(ctx, v.Partition)
	})
	if unavailable != nil {
		return nil, unavailable
	}
	return answer, err
}

// readNewestOrKnown is like readNewest. But while the topic has no leader, it gives a positive answer from what
// this node knows, so that clients whose schemas are registered can start.
func (q *request) readNewestOrKnown(timeout time.Duration, read reading) (any, error) {
	if known := q.follower.Newest(); known != nil {
		ctx, cancel := context.WithTimeout(q.ctx, patience)
		defer cancel()
		if v, err := q.follower.CatchUp(ctx); err == nil {
			return read(v.State)
		}
		if answer, err := read(known.State); err == nil && answer != nil {
			return answer, nil
		}
	}
	v, err := q.awaitNewest(timeout, nil)
	if err != nil {
		return nil, err
	}
	return read(v.State)
}

// parsing makes a reading wait until a processor is free for it.
func (q *request) parsing(read reading) reading {
	return func(im *state.Image) (answer any, err error) {
		if !q.parsers.Run(q.ctx, q.client(), func() { answer, err = read(im) }) {
			return nil, errBusy
		}
		return answer, err
	}
}

// charge counts the records of a decision against the limit of the user.
func (q *request) charge(im *state.Image, records []record.Record) error {
	limit := q.userBytes
	if q.authorize != nil && q.may(kmsg.ACLOperationAlterConfigs, "", false) {
		limit = math.MaxInt64
	}
	return im.Charge(records, q.principal, limit)
}

// change answers a request that may need records, after they are committed.
func (q *request) change(decide func(*state.Image) (any, []record.Record, error)) (any, error) {
	// The first decision does not have the writer's turn. So it may take long, and most requests end with it.
	decideWithoutTurn := q.parsing(func(im *state.Image) (any, error) {
		answer, records, err := decide(im)
		if len(records) > 0 {
			return nil, err
		}
		return answer, err
	})
	answer, err := q.readNewestOrKnown(requestTimeout, decideWithoutTurn)
	if answer != nil || err != nil {
		return answer, err
	}
	var records []record.Record
	var before *state.Image
	write := func() {
		for answer == nil && err == nil {
			q.hasTurn = true
			err = q.write(q.ctx, func(im *state.Image) (_ []record.Record, err error) {
				answer, records, err = decide(im)
				before = im
				return records, err
			})
			if q.hasTurn = false; !errors.Is(err, state.ErrNeedsParse) {
				return
			}
			// The subject has changed since the last decision. Let the others write while we parse.
			answer, err = decideWithoutTurn(q.follower.Newest().State)
		}
	}
	if !q.writers.Run(q.ctx, q.client(), write) {
		return nil, errBusy
	}
	if len(records) > 0 {
		q.recordChange(before, records, err)
	}
	if err == nil && len(records) > 0 {
		q.log.Info("the schema registry was changed", slog.String("method", q.http.Method), slog.String("path", q.http.URL.EscapedPath()),
			slog.String("principal", q.principal), slog.String("client", q.http.RemoteAddr))
	}
	return answer, err
}
