package api

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRequestsWithOverlongStringsAreRejected(t *testing.T) {
	id := strings.Repeat("x", maxStringBytes)
	for length, wantRejected := range map[int]bool{32767: false, 32768: true} {
		for _, req := range []kmsg.Request{
			&kmsg.ConsumerGroupHeartbeatRequest{MemberID: id},
			&kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id},
			&kmsg.JoinGroupRequest{Version: 9, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: id, Metadata: []byte(id + id)}}},
		} {
			call := rawRequestOf(req) // kmsg does not encode a longer string, so the test puts it in.
			call.Body = bytes.Replace(call.Body, kbin.AppendCompactString(nil, id), kbin.AppendCompactBytes(nil, bytes.Repeat([]byte("x"), length)), 1)
			if _, err := decodeRequest(call); (err != nil) != wantRejected {
				t.Errorf("%T with a string of %d bytes: got error %v", req, length, err)
			}
		}
	}
}

func TestResponsesWithOverlongStrings(t *testing.T) {
	long, call := strings.Repeat("é", maxStringBytes), rawRequestOf(kmsg.NewPtrCreateTopicsRequest())
	resp := &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{Topic: "t", ErrorMessage: &long}}}
	if _, err := envWithoutMetadata.serializeResponse(call, 7, resp); err != nil {
		t.Fatal(err)
	}
	if got := *resp.Topics[0].ErrorMessage; len(got) != maxStringBytes-1 || !utf8.ValidString(got) {
		t.Errorf("the message has %d bytes, or a part of a character", len(got))
	}
	resp.Topics[0].Topic = long
	if _, err := envWithoutMetadata.serializeResponse(call, 7, resp); err == nil {
		t.Error("a name was shortened in silence")
	}
}
