package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// minimalServerConn handles the requests of one connection, one at a time.
type minimalServerConn struct {
	server *MinimalServer
	conn   *net.TCPConn
	in     *bufio.Reader
	name   [256]byte                // The topic being read.
	batch  []byte                   // The batch being received; the buffer is reused.
	out    []byte                   // The response being built.
	splits []fetchResponseFileRange // Where to insert fetched records into out.
}

const (
	// smallRead is the size of the read buffer. Larger batches bypass the buffer.
	smallRead = 16 << 10
	// largestFrame and largestBatch limit the sizes that a client may send.
	largestFrame = 128 << 20
	largestBatch = 16 << 20
)

// requestReader reads the fields of one request from a connection. After the first error, all further
// reads fail.
type requestReader struct {
	in   *bufio.Reader
	left int
	err  error
	tmp  [8]byte
}

var errFrame = errors.New("a frame ends before its request does")

// readBytes reads len(dst) bytes.
func (r *requestReader) readBytes(dst []byte) {
	if r.err != nil {
		return
	}
	if len(dst) > r.left {
		r.err = errFrame
		return
	}
	r.left -= len(dst)
	_, r.err = io.ReadFull(r.in, dst)
}

func (r *requestReader) readInt16() int16 {
	r.readBytes(r.tmp[:2])
	return int16(binary.BigEndian.Uint16(r.tmp[:]))
}

func (r *requestReader) readInt32() int32 {
	r.readBytes(r.tmp[:4])
	return int32(binary.BigEndian.Uint32(r.tmp[:]))
}

// readUvarint reads an unsigned varint.
func (r *requestReader) readUvarint() int {
	var v uint64
	for shift := 0; shift < 35 && r.err == nil; shift += 7 {
		r.readBytes(r.tmp[:1])
		v |= uint64(r.tmp[0]&0x7f) << shift
		if r.tmp[0] < 0x80 {
			return int(min(v, 1<<31-1))
		}
	}
	if r.err == nil {
		r.err = errFrame
	}
	return 0
}

// readCompactLength reads the length of a compact array or string. Null counts as 0.
func (r *requestReader) readCompactLength() int { return max(r.readUvarint()-1, 0) }

func (r *requestReader) skip(n int) {
	if r.err == nil && n > r.left {
		r.err = errFrame
	}
	if r.err == nil {
		var skipped int
		skipped, r.err = r.in.Discard(n)
		r.left -= skipped
	}
}

// skipTaggedFields skips tagged fields.
func (r *requestReader) skipTaggedFields() {
	for range r.readUvarint() {
		r.readUvarint()
		r.skip(r.readUvarint())
		if r.err != nil {
			return
		}
	}
}

// requestHeader is the header of a request.
type requestHeader struct {
	key         kmsg.Key
	version     int16
	correlation int32
}

// serve handles requests until the client disconnects.
func (c *minimalServerConn) serve(ctx context.Context) error {
	r := &requestReader{in: c.in}
	for {
		*r = requestReader{in: c.in, left: 4}
		size := r.readInt32()
		if r.err != nil {
			return r.err
		}
		if size < 8 || size > largestFrame {
			return fmt.Errorf("a frame of %d bytes", size)
		}
		r.left = int(size)
		q := requestHeader{key: kmsg.Key(r.readInt16()), version: r.readInt16(), correlation: r.readInt32()}
		if n := r.readInt16(); n > 0 { // The client's id.
			r.skip(int(n))
		}
		if hasFlexibleHeader(q) {
			r.skipTaggedFields()
		}
		if r.err != nil {
			return r.err
		}
		if err := c.handleRequest(ctx, q, r); err != nil {
			return err
		}
	}
}

// beginResponse starts a response with its header.
func (c *minimalServerConn) beginResponse(q requestHeader) {
	c.out = binary.BigEndian.AppendUint32(c.out[:0], 0)
	c.out = binary.BigEndian.AppendUint32(c.out, uint32(q.correlation))
	if hasFlexibleHeader(q) && q.key != kmsg.ApiVersions {
		c.out = append(c.out, 0)
	}
}

// fillResponseLengthPrefix fills in the length prefix of the response in c.out. spanBytes is the number of
// record bytes that will be sent from log files, in addition to c.out.
func (c *minimalServerConn) fillResponseLengthPrefix(spanBytes int64) {
	binary.BigEndian.PutUint32(c.out, uint32(int64(len(c.out)-4)+spanBytes))
}

// handleProduce handles a Produce request of versions 9 to 11. It processes one batch at a time.
func (c *minimalServerConn) handleProduce(q requestHeader, r *requestReader) error {
	r.skip(r.readCompactLength()) // The transactional id.
	acks := r.readInt16()
	r.readInt32() // The timeout.
	c.beginResponse(q)
	topics := r.readCompactLength()
	c.out = binary.AppendUvarint(c.out, uint64(topics+1))
	for range topics {
		name := c.name[:min(r.readCompactLength(), len(c.name))]
		r.readBytes(name)
		topic := c.server.findTopic(string(name))
		c.out = binary.AppendUvarint(c.out, uint64(len(name)+1))
		c.out = append(c.out, name...)
		partitions := r.readCompactLength()
		c.out = binary.AppendUvarint(c.out, uint64(partitions+1))
		for range partitions {
			if err := c.produceToPartition(topic, r); err != nil {
				return err
			}
		}
		r.skipTaggedFields()
		c.out = append(c.out, 0)
		if r.err != nil {
			return r.err
		}
	}
	r.skipTaggedFields()
	if r.err != nil {
		return r.err
	}
	c.server.appended.wakeWaiters()
	c.out = append(c.out, 0, 0, 0, 0, 0) // Throttle time, tags.
	if acks == 0 {
		return nil
	}
	c.fillResponseLengthPrefix(0)
	_, err := c.conn.Write(c.out)
	return err
}

func (c *minimalServerConn) produceToPartition(topic *minimalServerTopic, r *requestReader) error {
	index := r.readInt32()
	size := r.readCompactLength()
	if size > largestBatch || size > r.left {
		return errFrame
	}
	if size > cap(c.batch) {
		c.batch = make([]byte, size)
	}
	batch := c.batch[:size]
	r.readBytes(batch)
	r.skipTaggedFields()
	if r.err != nil {
		return r.err
	}
	var base int64 = -1
	var code int16
	if p := topic.partition(index); p == nil {
		code = kerr.UnknownTopicOrPartition.Code
	} else {
		var err error
		base, err = p.appendBatch(batch)
		switch {
		case errors.Is(err, errBadBatch):
			code = kerr.CorruptMessage.Code
		case err != nil:
			code = kerr.KafkaStorageError.Code
		}
	}
	c.out = binary.BigEndian.AppendUint32(c.out, uint32(index))
	c.out = binary.BigEndian.AppendUint16(c.out, uint16(code))
	c.out = binary.BigEndian.AppendUint64(c.out, uint64(base))
	c.out = append(c.out, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff) // Log append time -1.
	c.out = append(c.out, 0, 0, 0, 0, 0, 0, 0, 0)                         // Log start offset 0.
	c.out = append(c.out, 1, 0, 0)                                        // No record errors, null message, tags.
	return nil
}
