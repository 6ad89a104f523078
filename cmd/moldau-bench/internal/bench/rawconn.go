package bench

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// rawConn is a connection with one request in flight. It takes much less CPU time than a client, so the time of a run is mostly the broker's.
type rawConn struct {
	net.Conn

	reader *bufio.Reader
	buf    []byte
}

type listenerKind int

const (
	plainListener listenerKind = iota
	tlsListener
	saslListener
)

var rawFormatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("moldau-bench"))

// dial returns a connection on which the broker has responded once.
func (t *featureTrial) dial(l listenerKind) (*rawConn, error) {
	conn, err := new(net.Dialer).DialContext(t.ctx, "tcp", []string{t.node.addr, t.node.tlsAddr, t.node.saslAddr}[l])
	if err != nil {
		return nil, err
	}
	if l == tlsListener {
		conn = tls.Client(conn, t.bench.nodes.tls)
	}
	c := &rawConn{Conn: conn, reader: bufio.NewReader(conn)}
	deadline, _ := t.ctx.Deadline()
	if err = c.SetDeadline(deadline); err == nil && l == saslListener {
		err = t.authenticate(c)
	}
	if err == nil {
		_, err = c.roundTrip(&kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{}})
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (t *featureTrial) authenticate(c *rawConn) error {
	mechanism := scram.Auth{User: benchUser, Pass: benchPassword}.AsSha256Mechanism()
	if _, err := c.roundTrip(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()}); err != nil {
		return err
	}
	session, message, err := mechanism.Authenticate(t.ctx, "")
	for done := false; err == nil && !done; {
		var resp *kmsg.SASLAuthenticateResponse
		if resp, err = request[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: message}); err == nil {
			done, message, err = session.Challenge(resp.SASLAuthBytes)
		}
	}
	return err
}

// roundTrip returns the body of the response. The next call overwrites it.
func (c *rawConn) roundTrip(req kmsg.Request) ([]byte, error) {
	c.buf = rawFormatter.AppendRequest(c.buf[:0], req, 0)
	if _, err := c.Write(c.buf); err != nil {
		return nil, err
	}
	header := c.buf[:8] // The size and the correlation id.
	if req.IsFlexible() {
		header = c.buf[:9] // And no tagged fields.
	}
	if _, err := io.ReadFull(c.reader, header); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(header)) + 4 - len(header)
	c.buf = slices.Grow(c.buf[:0], size)[:size]
	_, err := io.ReadFull(c.reader, c.buf)
	return c.buf, err
}

// request returns the decoded response. The next call overwrites its byte slices.
func request[R kmsg.Response](c *rawConn, req kmsg.Request) (R, error) {
	resp := req.ResponseKind()
	body, err := c.roundTrip(req)
	if err == nil {
		err = resp.ReadFrom(body)
	}
	return resp.(R), err
}

func (c *rawConn) produce(topic string, partition int, batch []byte) error {
	resp, err := request[*kmsg.ProduceResponse](c, &kmsg.ProduceRequest{
		Version: 11, Acks: -1, TimeoutMillis: 30_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(partition), Records: batch}}}},
	})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// forEachBatch reads the first partition of a topic to its last stable offset, with fetches of at most maxBytes.
func (c *rawConn) forEachBatch(topic string, maxBytes int32, isolation int8, visit func(batch []byte)) error {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxBytes, req.IsolationLevel = 12, maxBytes, isolation
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
	position := &req.Topics[0].Partitions[0]
	position.PartitionMaxBytes = maxBytes
	for {
		resp, err := request[*kmsg.FetchResponse](c, req)
		if err != nil {
			return err
		}
		p := resp.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return err
		}
		var batch kmsg.RecordBatch
		for rest := p.RecordBatches; len(rest) > 0 && batch.ReadFrom(rest) == nil; { // The last batch may be incomplete.
			size := 12 + batch.Length // With the base offset and the length.
			visit(rest[:size])
			position.FetchOffset, rest = batch.FirstOffset+int64(batch.LastOffsetDelta)+1, rest[size:]
		}
		if position.FetchOffset >= p.LastStableOffset {
			return nil
		}
	}
}

// commitOffsets commits the same offset for the first partitions of a topic.
func (c *rawConn) commitOffsets(group, topic string, partitions, offset int) error {
	req := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic}}}
	for p := range int32(partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: int64(offset), LeaderEpoch: -1})
	}
	resp, err := request[*kmsg.OffsetCommitResponse](c, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
