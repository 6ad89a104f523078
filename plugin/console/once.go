package console

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

// This file makes a form take effect once, and lets only the console say that it has.

const (
	// repeatWindow is how long after its end a submission stands in for its repeats. A double click is much faster.
	repeatWindow = 10 * time.Second
	// receiptLifetime is how long a page shows the message of the action that has led to it.
	receiptLifetime = time.Minute
)

// submissions remembers the forms that were just submitted. The limit on concurrent pages bounds their number. Any
// goroutine may call it.
type submissions struct {
	mu struct {
		sync.Mutex

		byForm map[[sha256.Size]byte]*submission
	}
}

// submission is one run of an action. Its other fields are set when done is closed.
type submission struct {
	done    chan struct{}
	nextURL string
	err     error
}

// runOnce calls run, unless the user has just submitted the same form with the same values. It then returns the result
// of that submission, after waiting for it. A script sends no form id, so each of its requests runs.
func (s *submissions) runOnce(v *userRequest, run func() (nextURL string, err error)) (string, error) {
	if v.formValue(ui.FormID) == "" {
		return run()
	}
	key := sha256.Sum256([]byte(v.user.name + "\x00" + v.request.URL.Path + "\x00" + v.request.Form.Encode()))
	s.mu.Lock()
	if s.mu.byForm == nil {
		s.mu.byForm = map[[sha256.Size]byte]*submission{}
	}
	first, isRepeat := s.mu.byForm[key]
	if !isRepeat {
		first = &submission{done: make(chan struct{})}
		s.mu.byForm[key] = first
	}
	s.mu.Unlock()

	if isRepeat {
		<-first.done // The first submission has its own timeout.
		if first.mayHaveChanged() {
			return first.nextURL, first.err
		}
		return run() // It was refused, and only run can show the form again.
	}
	first.err = newHTTPError(http.StatusServiceUnavailable, "The action has failed.") // In case run panics.
	defer func() {
		close(first.done)
		time.AfterFunc(repeatWindow, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.mu.byForm, key)
		})
	}()
	first.nextURL, first.err = run()
	return first.nextURL, first.err
}

func (s *submission) mayHaveChanged() bool {
	if s.err == nil {
		return true
	}
	status, _ := explainError(s.err)
	return status == http.StatusServiceUnavailable
}

// newReceipt returns the value of the parameter "done" that makes the next page show the message of an action. It is
// signed, so that a link cannot make a page claim a change.
func (s *server) newReceipt(action string, now time.Time) string {
	text := action + "." + strconv.FormatInt(now.Unix(), 10)
	mac := hmac.New(sha256.New, []byte(s.secret))
	mac.Write([]byte(text))
	return text + "." + hex.EncodeToString(mac.Sum(nil)[:8])
}

// actionOfReceipt returns the action of a recent receipt, or "".
func (s *server) actionOfReceipt(receipt string, now time.Time) string {
	action, rest, _ := strings.Cut(receipt, ".")
	seconds, _, _ := strings.Cut(rest, ".")
	unix, _ := strconv.ParseInt(seconds, 10, 64) // An invalid number gives a time long ago.
	if at := time.Unix(unix, 0); now.Sub(at) > receiptLifetime || !hmac.Equal([]byte(receipt), []byte(s.newReceipt(action, at))) {
		return ""
	}
	return action
}
