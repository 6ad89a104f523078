package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// ErrNoMirrors means that the brokers do not know mirrors.
var ErrNoMirrors = errors.New("the cluster runs Apache Kafka or a Moldau without mirrors")

// MirrorError is an error that the mirror coordinator or a broker has returned, as opposed to a network error.
type MirrorError struct {
	Text     string
	NotFound bool // The command names a source or a topic that does not exist.
}

func (e *MirrorError) Error() string { return e.Text }

// Mirror sends a command to the coordinator of mirrors. It looks for the coordinator for at most Client.Timeout, and
// repeats the command after a failover. The reply may have changes also with a *MirrorError.
func (cl *Client) Mirror(ctx context.Context, c mirrorstate.Command) (mirrorstate.Reply, error) {
	if !c.Apply || c.Action != mirrorstate.Start && c.Action != mirrorstate.Recopy {
		return cl.sendMirrorCommand(ctx, c)
	}
	// A repeated start or recopy does not mention what its first attempt has done, so the preview must supply those changes and
	// their warnings. A promotion needs no preview, because the coordinator stores its warnings.
	c.Apply = false
	preview, err := cl.sendMirrorCommand(ctx, c)
	if err != nil {
		return mirrorstate.Reply{}, err
	}
	c.Apply = true
	reply, err := cl.sendMirrorCommand(ctx, c)
	isReported := map[mirrorstate.Change]bool{}
	for _, change := range reply.Changes {
		change.What = "" // The details can differ between two runs, for example in the size of a topic.
		isReported[change] = true
	}
	unreported := slices.DeleteFunc(preview.Changes, func(change mirrorstate.Change) bool { change.What = ""; return isReported[change] })
	if len(unreported) > 0 {
		reply.Notes = append(slices.DeleteFunc(preview.Notes, func(note string) bool { return slices.Contains(reply.Notes, note) }), reply.Notes...)
	}
	if err == nil {
		reply.Changes = append(unreported, reply.Changes...)
	}
	return reply, err
}

func (cl *Client) sendMirrorCommand(ctx context.Context, c mirrorstate.Command) (mirrorstate.Reply, error) {
	const maxFailovers = 3 // A coordinator that cannot store its state ends at each try.
	to, failovers := int32(AnyBroker), 0
	var ended error
	for deadline := time.Now().Add(cl.Timeout); ; {
		began := time.Now()
		reply, err := cl.askMirrorCoordinator(ctx, to, c)
		switch {
		case err == nil && reply.AskBroker == nil && reply.Error != "":
			return reply, &MirrorError{reply.Error, reply.NotFound}
		case err == nil && reply.AskBroker == nil, err != nil && (to == AnyBroker || errors.Is(err, ErrNoMirrors)):
			return reply, err
		case err == nil && to == AnyBroker && *reply.AskBroker >= 0:
			to = *reply.AskBroker
			continue
		case time.Since(began) > time.Second && err == nil && failovers < maxFailovers: // The coordinator changed during the command, so allow more time.
			deadline, failovers = time.Now().Add(cl.Timeout), failovers+1
		}
		if reply.Error != "" {
			ended = errors.New(reply.Error)
		}
		if to = AnyBroker; time.Now().After(deadline) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return reply, errors.Join(errors.New("the mirror coordinator does not respond; `moldau cluster` shows whether its topic __moldau_mirrors has a leader, enough replicas and free disk space"), ended, err)
		}
	}
}

// patientRequest makes franz-go wait longer than usual for the response.
type patientRequest struct {
	*kmsg.DescribeClusterRequest

	patience time.Duration
}

func (r patientRequest) Timeout() int32 { return int32(r.patience.Milliseconds()) }

// AskMirrorLeader sends the mirror coordinator's request for reports to a broker. It waits for patience, or as long as SendToBroker
// if that is 0. The error is a *MirrorError if the broker has returned one.
func (cl *Client) AskMirrorLeader(ctx context.Context, id int32, ask mirrorstate.Ask, patience time.Duration) ([]mirrorstate.Partition, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(patience, brokerPatience))
	defer cancel()
	req := kmsg.NewPtrDescribeClusterRequest()
	mirrorstate.AskField.Put(&req.UnknownTags, ask)
	answer, err := cl.Raw.Broker(int(id)).RetriableRequest(ctx, patientRequest{req, mirrorstate.MaxCommandTime})
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", id, err)
	}
	resp := answer.(*kmsg.DescribeClusterResponse)
	if resp.ErrorCode != 0 {
		return nil, &MirrorError{Text: fmt.Sprintf("broker %d: %s", id, *cmp.Or(resp.ErrorMessage, new("it has failed")))}
	}
	partitions, _ := mirrorstate.ReportField.Get(&resp.UnknownTags)
	return partitions, nil
}

func (cl *Client) askMirrorCoordinator(ctx context.Context, to int32, c mirrorstate.Command) (mirrorstate.Reply, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	var resp *kmsg.DescribeClusterResponse
	var err error
	if to == AnyBroker { // Only ask for the coordinator, because sendToAnyBroker may repeat the request.
		c = mirrorstate.Command{Action: mirrorstate.Find, Source: c.Source}
		mirrorstate.CommandField.Put(&req.UnknownTags, c)
		resp, err = sendToAnyBroker[*kmsg.DescribeClusterResponse](ctx, cl, req)
	} else {
		mirrorstate.CommandField.Put(&req.UnknownTags, c)
		var answer kmsg.Response
		if c.Action == mirrorstate.Status || c.Action == mirrorstate.Verify {
			answer, err = cl.Raw.Broker(int(to)).Request(ctx, req)
		} else {
			answer, err = cl.Raw.Broker(int(to)).Request(ctx, patientRequest{req, c.MaxTime()})
		}
		resp, _ = answer.(*kmsg.DescribeClusterResponse)
	}
	if IsUnsupportedAPIError(err) {
		return mirrorstate.Reply{}, ErrNoMirrors
	}
	if err != nil {
		return mirrorstate.Reply{}, fmt.Errorf("asking for the mirrors: %w", err)
	}
	reply, ok := mirrorstate.ReplyField.Get(&resp.UnknownTags)
	if !ok {
		return reply, ErrNoMirrors
	}
	return reply, nil
}
