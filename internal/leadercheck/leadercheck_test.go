package leadercheck

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var errSilent = errors.New("no response")

// replicas answers each partition of a request with the error that it has for the broker.
type replicas map[int32]error

func (r replicas) send(_ context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
	if errors.Is(r[broker], errSilent) {
		time.Sleep(time.Minute)
		return nil, errSilent
	}
	if size := len(req.AppendTo(nil)); size > maxRequestBytes+1024 {
		return nil, kerr.MessageTooLarge
	}
	resp, code := new(kmsg.ListOffsetsResponse), int16(0)
	if k, ok := errors.AsType[*kerr.Error](r[broker]); ok {
		code = k.Code
	}
	for _, t := range req.(*kmsg.ListOffsetsRequest).Topics {
		out := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

func TestConfirm(t *testing.T) {
	one, two, three, five := []int32{1}, []int32{1, 2}, []int32{1, 2, 3}, []int32{1, 2, 3, 4, 5}
	fenced, notLeader := kerr.FencedLeaderEpoch, kerr.NotLeaderForPartition
	for name, tc := range map[string]struct {
		replicas, isr []int32
		epoch         int32
		answers       replicas
		want          bool
	}{
		"an only replica needs no witness":            {one, one, 4, nil, true},
		"one of two followers is enough":              {three, three, 4, replicas{2: errSilent}, true},
		"a follower that is behind confirms":          {three, three, 4, replicas{2: errSilent, 3: kerr.UnknownLeaderEpoch}, true},
		"silence confirms nothing":                    {three, three, 4, replicas{2: errSilent, 3: errSilent}, false},
		"old metadata with a lone leader is no proof": {three, one, 4, replicas{2: errSilent, 3: errSilent}, false},
		"a follower knows a newer leader":             {three, three, 4, replicas{2: errSilent, 3: fenced}, false},
		"the partition has moved to other brokers":    {three, three, 4, replicas{2: notLeader, 3: notLeader}, false},
		"an in-sync second replica must answer":       {two, two, 4, replicas{2: errSilent}, false},
		"a second replica that is out of sync":        {two, one, 4, replicas{2: errSilent}, true},
		"one of four followers is too few":            {five, five, 4, replicas{2: errSilent, 3: errSilent, 4: errSilent}, false},
		"two of four followers are enough":            {five, five, 4, replicas{2: errSilent, 3: errSilent}, true},
		"without epochs, a follower says so":          {three, three, -1, replicas{2: errSilent, 3: notLeader}, true},
		"without epochs, another replica leads":       {three, three, -1, replicas{2: errSilent}, false},
		"the metadata contradicts itself":             {one, two, 4, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				err := Confirm(ctx, tc.answers.send, Claim{"t", 0, 1, tc.epoch, tc.replicas, tc.isr})[0]
				if (err == nil) != tc.want || err != nil && !errors.Is(err, ErrUnconfirmed) {
					t.Errorf("the result is %v", err)
				}
				if tc.want && ctx.Err() != nil {
					t.Error("Confirm has waited for a replica that it does not need")
				}
				time.Sleep(time.Hour) // The silent replicas give up.
			})
		})
	}
}

func TestManyClaimsAreSplit(t *testing.T) {
	var claims []Claim
	for i := range 2000 {
		claims = append(claims, Claim{strings.Repeat("t", 200+i%2), int32(i), 1, 0, []int32{1, 2}, []int32{1, 2}})
	}
	if err := errors.Join(Confirm(t.Context(), replicas{}.send, claims...)...); err != nil {
		t.Errorf("%.300v", err)
	}
}
