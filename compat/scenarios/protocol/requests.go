package protocol

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// requestsScenarios test what all requests have in common: frames, headers, API keys, versions
// and tagged fields.
var requestsScenarios = []scenario.Scenario{
	{ID: "protocol.unsupported.version", Level: scenario.Detail, Rule: "The broker closes the connection for a version that it does not support.", Sources: []string{"SocketServer.scala"}, Run: testUnsupportedVersion},
	{ID: "protocol.unsupported.key", Level: scenario.Detail, Rule: "The broker closes the connection for an API key that does not exist.", Sources: []string{"SocketServer.scala"}, Run: testUnsupportedAPIKey},
	{ID: "protocol.frame.negative", Level: scenario.Detail, Rule: "A negative frame length closes the connection.", Sources: []string{"NetworkReceive.java"}, Exhausting: true, Run: newMalformedFrameScenario(0xff, 0xff, 0xff, 0xff)},
	{ID: "protocol.frame.empty", Level: scenario.Detail, Rule: "A frame length of 0 closes the connection.", Sources: []string{"RequestHeader.java"}, Run: newMalformedFrameScenario(0, 0, 0, 0)},
	{ID: "protocol.frame.oversize", Level: scenario.Detail, Rule: "A frame larger than socket.request.max.bytes closes the connection.", Sources: []string{"NetworkReceive.java", "KAFKA-7639"}, Exhausting: true, Run: newMalformedFrameScenario(0x7f, 0xff, 0xff, 0xff)},
	{ID: "protocol.frame.short-header", Level: scenario.Detail, Rule: "A frame too short for its header closes the connection.", Sources: []string{"RequestHeader.java"}, Run: newMalformedFrameScenario(0, 0, 0, 4, 0, 3, 0, 1)},
	{ID: "protocol.frame.client-id-length", Level: scenario.Detail, Rule: "A client id longer than its frame closes that connection and no other.", Sources: []string{"RequestHeader.java"}, Run: testClientIDLongerThanFrame},
	{ID: "protocol.frame.garbage-body", Level: scenario.Detail, Rule: "A body that cannot be decoded closes the connection.", Sources: []string{"RequestContext.java"}, Exhausting: true, Run: testMalformedRequestBody},
	{ID: "protocol.frame.huge-array", Level: scenario.Detail, Rule: "An array length beyond the frame closes the connection.", Sources: []string{"RequestContext.java"}, Exhausting: true, Run: testArrayLongerThanFrame},
	{ID: "protocol.frame.null-array", Level: scenario.Detail, Rule: "The broker closes the connection for a null array in a field that is not nullable.", Sources: []string{"RequestContext.java"}, Run: testRejectsNullForRequiredArray},
	{ID: "protocol.client-id.null", Level: scenario.Core, Rule: "The broker responds to a request whose client id is null.", Sources: []string{"RequestHeader.java"}, Run: testNullClientID},
	{ID: "protocol.tags.unknown", Level: scenario.Core, Rule: "Unknown tagged fields in header and body are skipped.", Sources: []string{"KIP-482"}, Run: testSkipsUnknownTaggedFields},
	{ID: "protocol.pipelined", Level: scenario.Core, Rule: "The broker responds to pipelined requests in their order.", Sources: []string{"SocketServer.scala"}, Run: testPipelinedRequests},
	{ID: "protocol.slow-writer", Level: scenario.Core, Rule: "The broker responds to a request that arrives one byte at a time.", Sources: []string{"NetworkReceive.java"}, Run: testRequestSentInSmallPieces},
}

func testUnsupportedVersion(t *scenario.T) {
	for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.Produce, kmsg.Fetch, kmsg.CreateTopics, kmsg.JoinGroup} {
		c := t.Dial()
		t.MustSendRaw(c, minimalRequestFrame(key.Int16(), 99))
		t.RequireConnClosed(c)
	}
}

func testUnsupportedAPIKey(t *scenario.T) {
	for _, key := range []int16{-1, 4, 5, 6, 7, 1000, 32767} {
		c := t.Dial()
		t.MustSendRaw(c, minimalRequestFrame(key, 0))
		t.RequireConnClosed(c)
	}
}

// minimalRequestFrame returns a frame that contains a request header followed by eight zero bytes.
// The frame is valid for request header version 1 and also for version 2, where the first zero byte
// means "no tagged fields".
func minimalRequestFrame(key, version int16) []byte {
	be := binary.BigEndian
	b := be.AppendUint32(nil, 4+4+3+8)
	b = be.AppendUint16(b, uint16(key))
	b = be.AppendUint16(b, uint16(version))
	b = be.AppendUint32(b, 1)
	b = append(b, 0, 1, 'c')
	return append(b, make([]byte, 8)...)
}

func newMalformedFrameScenario(b ...byte) func(*scenario.T) {
	return func(t *scenario.T) {
		c := t.Dial()
		t.MustSendRaw(c, b)
		t.RequireConnClosed(c)
		t.RequireNoErrorCode("another connection", requestAPIVersions(t, t.Dial(), 0).ErrorCode)
	}
}

func testClientIDLongerThanFrame(t *scenario.T) {
	other := t.Dial()
	t.RequireNoErrorCode("another connection", requestAPIVersions(t, other, 0).ErrorCode)
	c := t.Dial()
	t.MustSendRaw(c, []byte{0, 0, 0, 12, 0, 3, 0, 1, 0, 0, 0, 1, 0x75, 0x30, 'a', 'b'})
	t.RequireConnClosed(c)
	t.RequireNoErrorCode("the other connection is still open", requestAPIVersions(t, other, 0).ErrorCode)
}

func testMalformedRequestBody(t *scenario.T) {
	for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.CreateTopics, kmsg.OffsetCommit, kmsg.Fetch, kmsg.Produce} {
		t.SetFailurePrefix(key.Name())
		c := t.Dial()
		be := binary.BigEndian
		body := slices.Repeat([]byte{0x7f}, 60)
		b := be.AppendUint32(nil, uint32(10+len(body)))
		b = be.AppendUint16(b, uint16(key.Int16()))
		b = be.AppendUint16(b, 5)
		b = be.AppendUint32(b, 1)
		b = append(b, 0xff, 0xff)
		t.MustSendRaw(c, append(b, body...))
		t.RequireConnClosed(c)
	}
}

func testArrayLongerThanFrame(t *scenario.T) {
	c := t.Dial()
	// Metadata v1 with 2147483647 topics.
	t.MustSendRaw(c, []byte{0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff})
	t.RequireConnClosed(c)
}

func testRejectsNullForRequiredArray(t *scenario.T) {
	t.RequireAPIVersion(kmsg.DeleteTopics, 1)
	topics := kmsg.NewPtrMetadataRequest() // Here the list is nullable, and null stands for all topics.
	scenario.RoundTrip[*kmsg.MetadataResponse](t, 1, topics)
	c := t.Dial()
	// DeleteTopics v1 with null topics and timeout 0.
	t.MustSendRaw(c, []byte{0, 0, 0, 18, 0, 20, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	t.RequireConnClosed(c)
}

func testNullClientID(t *scenario.T) {
	c := t.Dial()
	// Metadata v1 without topics, correlation id 9.
	t.MustSendRaw(c, []byte{0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 9, 0xff, 0xff, 0, 0, 0, 0})
	b, err := c.ReadFrame()
	if err != nil {
		t.Fatalf("%v", err)
	}
	scenario.RequireEqual(t, "correlation id", binary.BigEndian.Uint32(b), 9)
}

func testSkipsUnknownTaggedFields(t *scenario.T) {
	t.RequireAPIVersion(kmsg.Metadata, 9)
	c := t.Dial()
	be := binary.BigEndian
	b := []byte{0, 3, 0, 9, 0, 0, 0, 5, 0, 1, 'c'} // Metadata v9.
	b = append(b, 1, 0x64, 2, 'x', 'y')            // One tagged field in the header: 100.
	b = append(b, 1, 0, 0, 0)                      // No topics, three booleans.
	b = append(b, 2, 0x65, 1, 'z', 0x66, 0)        // Two tagged fields in the body.
	t.MustSendRaw(c, append(be.AppendUint32(nil, uint32(len(b))), b...))
	got, err := c.ReadFrame()
	if err != nil {
		t.Fatalf("%v", err)
	}
	scenario.RequireEqual(t, "correlation id", be.Uint32(got), 5)
}

func testPipelinedRequests(t *scenario.T) {
	c := t.Dial()
	versions := t.SendRequest(c, 0, kmsg.NewPtrApiVersionsRequest())
	md := t.SendRequest(c, t.AdvertisedVersions(kmsg.Metadata).MinVersion, kmsg.NewPtrMetadataRequest())
	scenario.ReceiveResponse[*kmsg.ApiVersionsResponse](t, c, versions)
	scenario.ReceiveResponse[*kmsg.MetadataResponse](t, c, md)
}

func testRequestSentInSmallPieces(t *scenario.T) {
	c := t.Dial()
	req := kmsg.NewPtrApiVersionsRequest()
	for _, b := range c.EncodeFrame(req, 1) {
		t.MustSendRaw(c, []byte{b})
		t.Sleep(time.Millisecond)
	}
	scenario.ReceiveResponse[*kmsg.ApiVersionsResponse](t, c, scenario.PendingRequest{Correlation: 1, Request: req})
}
