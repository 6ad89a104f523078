package nodetest

import (
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestConnectionLimitsOfZero checks that a limit of 0 means "no connections" and not "unlimited". As
// in Apache Kafka 4.2, a connection over max.connections.per.ip is closed, and a connection over
// max.connections has to wait.
func TestConnectionLimitsOfZero(t *testing.T) {
	const answered, closed, waits = "answered", "closed", "waits"
	for name, tc := range map[string]struct {
		settings map[string]string
		want     map[string]string // The result of a connection, by client address.
	}{
		"per address, with an exception": {
			map[string]string{"max.connections.per.ip": "0", "max.connections.per.ip.overrides": "10.0.0.2:1"},
			map[string]string{"10.0.0.1": closed, "10.0.0.2": answered},
		},
		"in all": {map[string]string{"max.connections": "0"}, map[string]string{"10.0.0.1": waits}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startBroker(t, vfs.NewMemFS(), tc.settings)
				got := map[string]string{}
				for ip := range tc.want {
					got[ip] = w.tryConnectFrom(t, ip)
				}
				if diff := cmp.Diff(tc.want, got); diff != "" {
					t.Error(diff)
				}
			})
		})
	}
}

// TestConnectionRateOfZero checks that max.connection.creation.rate=0 admits one connection per
// second. Apache Kafka 4.2 also answered the fourth connection three seconds after the first.
func TestConnectionRateOfZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), map[string]string{"max.connection.creation.rate": "0"})
		w.tryConnectFrom(t, "10.0.0.1")
		began := time.Now()
		for range 3 {
			if got := w.tryConnectFrom(t, "10.0.0.1"); got != "answered" {
				t.Error(got)
			}
		}
		if took := time.Since(began).Round(time.Millisecond); took != 3*time.Second {
			t.Errorf("three more connections took %v", took)
		}
	})
}

// tryConnectFrom connects from ip and sends a request. It returns "answered", "waits", "closed" or the text
// of an unexpected error.
func (w *testBroker) tryConnectFrom(t *testing.T, ip string) string {
	t.Helper()
	nc, err := w.net.DialFrom(t.Context(), ip, "tcp", memAddr)
	mustSucceed(t, err)
	defer nc.Close()
	// If the connection is refused, the read below reports it.
	nc.Write(testkit.EncodeRequest(kmsg.NewPtrApiVersionsRequest(), 1))
	nc.SetReadDeadline(time.Now().Add(time.Minute))
	_, err = testkit.ReadFrame(nc)
	switch {
	case err == nil:
		return "answered"
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "waits"
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return "closed"
	}
	return err.Error()
}

// TestNobodyMayConnect checks that the broker, like Kafka, refuses to start if its settings would
// close every connection.
func TestNobodyMayConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := tryStartBroker(t, vfs.NewMemFS(), map[string]string{"max.connections.per.ip": "0"})
		if refused, ok := errors.AsType[*broker.SettingError](err); !ok || refused.Name != "max.connections.per.ip" {
			t.Errorf("the start returned %v, want a *SettingError for max.connections.per.ip", err)
		}
	})
}
