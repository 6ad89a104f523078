package server

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// recordState is what a connection keeps for Config.Recorder.
type recordState struct {
	counts *recorder.Connection
	notes  recorder.Notes
	// hasLoginError is set once a failed login is recorded, so that the end of the connection does not repeat it.
	hasLoginError bool
}

func (c *conn) beginRecording() {
	c.record.counts = c.server.cfg.Recorder.Open(c.info.Host())
	if c.server.cfg.Recorder != nil {
		c.info.Notes = &c.record.notes
	}
}

// handleAndRecordRequest is handleRequest with the recorder around it. The request is recorded before the response is
// written, so a client that has the response also finds its request in a report.
func (c *conn) handleAndRecordRequest(size int) (rpc.Response, error) {
	rec, clientID, notes := c.server.cfg.Recorder, c.call.ClientIDOrEmpty(), &c.record.notes
	notes.Reset(rec.IsTraced(clientID))
	answer, err := c.handleRequest(size)
	c.record.counts.Count(c.call.Key, c.call.Received, recorder.Sender{
		ClientID: clientID, Principal: c.info.Principal, Software: c.info.SoftwareName, Version: c.info.SoftwareVersion,
	})
	if err != nil { // recordCloseReason records the error.
		return answer, err
	}
	defer notes.Reset(false) // The notes have names from the request, which an idle connection must not hold.
	if answer.Later != nil { // respondAsync records the outcome.
		return answer, nil
	}
	if answer.LoginError != nil {
		answer.Outcome = recorder.Outcome{{Code: kerr.SaslAuthenticationFailed.Code, Err: answer.LoginError}}
		c.record.hasLoginError = true
	}
	if len(answer.Outcome) > 0 || notes.IsTraced() {
		rec.Record(c.recordedRequest(), answer.Outcome)
	}
	return answer, nil
}

// recordCloseReason records why the connection has ended, if its client was at fault.
func (c *conn) recordCloseReason(err error) {
	peer, ok := errors.AsType[*clientCausedError](err)
	if !ok || c.record.hasLoginError {
		return
	}
	req, result := c.recordedRequest(), recorder.Result{IsClosed: true, Err: peer.err}
	if peer.reason != "request" { // The connection has not ended over the last request that was read.
		req = recorder.Request{Sender: req.Sender, Key: -1, Received: time.Now()}
	}
	if peer.reason == "authentication" {
		result = recorder.Result{Code: kerr.SaslAuthenticationFailed.Code, Err: peer.err}
	}
	c.server.cfg.Recorder.Record(req, recorder.Outcome{result})
}

func (c *conn) recordedRequest() recorder.Request {
	return recorder.Request{Sender: c.record.counts.Sender(), Key: c.call.Key, Received: c.call.Received, Notes: c.record.notes}
}
