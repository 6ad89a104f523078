package server

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

func TestRecorderGetsEveryKindOfFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rec *recorder.Recorder
		s := startServer(t, func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
			answer := newResponse(call, call.Body)
			switch string(call.Body) {
			case "later":
				answer.Outcome = recorder.Outcome{{Topic: "t", Code: kerr.RequestTimedOut.Code}}
				return rpc.Response{Later: func(context.Context) rpc.Response { return answer }}, nil
			case "no response":
				return rpc.Response{None: true, Outcome: recorder.Outcome{{Topic: "u", Code: kerr.NotEnoughReplicas.Code}}}, nil
			case "login":
				answer.Close, answer.LoginError = true, errors.New("wrong password")
			case "malformed":
				return rpc.Response{}, errors.New("the request is malformed")
			}
			return answer, nil
		}, func(cfg *Config) {
			rec = recorder.New(recorder.Options{Logger: cfg.Logger})
			cfg.Recorder = rec
		})
		c := s.dial()
		c.send(requestFrame(kmsg.Produce, 1, "later"))
		c.wantResponse(1, "later")
		c.send(requestFrame(kmsg.Produce, 2, "no response"))
		c.wantOpen()
		c.send(requestFrame(kmsg.SASLAuthenticate, 3, "login"))
		c.wantResponse(3, "login")
		c.wantClosed()
		c = s.dial()
		c.send(requestFrame(kmsg.Fetch, 1, "malformed"))
		c.wantClosed()
		s.dial().wantOpen()
		synctest.Wait()

		report := rec.Report(activity.Query{Clients: true, Errors: true})
		var got []string
		for _, e := range report.Events {
			got = append(got, fmt.Sprintf("%s %s %s %s: %s", e.ClientID, e.API, e.Topic, e.Error, e.Reason))
		}
		for _, c := range report.Clients {
			got = append(got, fmt.Sprint(c.ClientID, " ", c.Principal, " ", c.Host, " ", c.Connections, " ", c.Requests))
		}
		want := []string{
			"test Produce t REQUEST_TIMED_OUT: ", "test Produce u NOT_ENOUGH_REPLICAS: ", "test SASLAuthenticate  SASL_AUTHENTICATION_FAILED: wrong password",
			"test Fetch  CONNECTION_CLOSED: the request is malformed", "test User:ANONYMOUS 127.0.0.1 1 map[Fetch:1 Metadata:2 Produce:2 SASLAuthenticate:1]",
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	})
}
