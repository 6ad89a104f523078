package api

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRequestsWithOverlongStringsAreRejected(t *testing.T) {
	for length, wantRejected := range map[int]bool{32767: false, 32768: true} {
		id := strings.Repeat("x", length)
		for _, req := range []kmsg.Request{
			&kmsg.ConsumerGroupHeartbeatRequest{MemberID: id},
			&kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id},
			&kmsg.JoinGroupRequest{Version: 9, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: id, Metadata: []byte(id + id)}}},
		} {
			if _, err := decodeRequest(rawRequestOf(req)); (err != nil) != wantRejected {
				t.Errorf("%T with a string of %d bytes: got error %v", req, length, err)
			}
		}
	}
}
