package peer

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
)

func TestControllerIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		var active, known atomic.Value // The name of the active controller, and the name that the client knows.
		active.Store("")
		known.Store("")
		for _, name := range []string{"one", "two"} {
			n := &fakeServer{t: t, highest: newestVersions(), answer: func(kmsg.Request) kmsg.Response {
				resp := kmsg.NewPtrBrokerHeartbeatResponse()
				if active.Load() != name {
					resp.ErrorCode = kerr.NotController.Code
				}
				return resp
			}}
			n.serve(network, name+":9093")
		}
		c := NewControllerClient(Options{Dial: network.Dial, ClientID: "7"}, func() (Endpoint, bool) {
			host := known.Load().(string)
			return Endpoint{Host: host, Port: 9093}, host != ""
		})
		beat := func(limit time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			req := kmsg.NewPtrBrokerHeartbeatRequest()
			req.Version = 1
			_, err := c.Do(ctx, req)
			return err
		}

		err := beat(time.Second)
		if none, ok := errors.AsType[*NoControllerError](err); !ok || !errors.Is(err, context.DeadlineExceeded) || !errors.Is(none.Last, errUnknownController) {
			t.Errorf("no controller is known: %v", err)
		}
		time.AfterFunc(time.Second, func() { known.Store("one") })
		time.AfterFunc(2*time.Second, func() { active.Store("one") })
		began := time.Now()
		if err := beat(time.Minute); err != nil || time.Since(began) < 2*time.Second || time.Since(began) > 3*time.Second {
			t.Errorf("it is known after a second and leads after two: after %v %v", time.Since(began), err)
		}
		// Node two becomes the active controller one second before the client learns of it.
		active.Store("two")
		time.AfterFunc(time.Second, func() { known.Store("two") })
		if err := beat(time.Minute); err != nil {
			t.Error(err)
		}
		c.Close()
		if err := beat(time.Minute); !errors.Is(err, ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestNotControllerIsFoundAnywhere(t *testing.T) {
	topic := kmsg.NewCreateTopicsResponseTopic()
	topic.ErrorCode = kerr.NotController.Code
	other := topic
	other.ErrorCode = kerr.TopicAlreadyExists.Code
	alter := kmsg.NewPtrAlterPartitionResponse()
	alter.ErrorCode = kerr.NotController.Code
	for name, tc := range map[string]struct {
		resp kmsg.Response
		want bool
	}{
		"of a topic":   {&kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{other, topic}}, true},
		"another code": {&kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{other}}, false},
		"of all":       {alter, true},
		"none":         {kmsg.NewPtrAlterPartitionResponse(), false},
	} {
		if got := hasNotControllerError(tc.resp); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
