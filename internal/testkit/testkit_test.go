package testkit

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestPollEndsAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := Poll(time.Minute, time.Second, func() error { return io.EOF })
		if took := time.Since(began); !errors.Is(err, io.EOF) || took != time.Minute {
			t.Errorf("got %v after %v, want the check's error after a minute", err, took)
		}
	})
}

func TestReadResponse(t *testing.T) {
	const body = "\x00\x00\x00\x00" + "\x00\x00" + "\x00" // The throttle time, the error code, and no tagged fields.
	for name, tc := range map[string]struct {
		frame   string
		isValid bool
	}{
		"the response to the request": {"\x00\x00\x00\x0c" + "\x00\x00\x00\x07\x00" + body, true},
		"another correlation id":      {"\x00\x00\x00\x0c" + "\x00\x00\x00\x08\x00" + body, false},
		"the connection ends early":   {"\x00\x00\x00\x0d" + "\x00\x00\x00\x07\x00" + body, false},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ReadResponse(strings.NewReader(tc.frame), 7, &kmsg.HeartbeatResponse{Version: 4})
			if (err == nil) != tc.isValid {
				t.Errorf("the error is %v", err)
			}
		})
	}
}
