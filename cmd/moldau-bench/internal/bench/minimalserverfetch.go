package bench

import (
	"context"
	"encoding/binary"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// copyBelow is the size limit for responses that are copied into a buffer and sent with one write.
// Larger responses use sendfile, which avoids the copy but needs an extra system call.
const copyBelow = 64 << 10

// handleFetch handles a Fetch request of version 12. It does not support fetch sessions.
func (c *minimalServerConn) handleFetch(ctx context.Context, q requestHeader, req *kmsg.FetchRequest) error {
	deadline := time.Duration(req.MaxWaitMillis) * time.Millisecond
	var timer <-chan time.Time
	for {
		appended := c.server.appended.waitChannel() // Before reading, so no append is missed.
		total, unknown := c.buildFetchResponse(q, req)
		if total > 0 || unknown || req.MinBytes <= 0 || deadline <= 0 {
			return c.sendFetchResponse(total)
		}
		if timer == nil {
			t := time.NewTimer(deadline)
			defer t.Stop()
			timer = t.C
		}
		select {
		case <-appended:
		case <-timer:
			deadline = 0
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// fetchResponseFileRange says which range of a log file belongs in a Fetch response, and at which
// position of the response buffer, minimalServerConn.out.
type fetchResponseFileRange struct {
	at   int
	span logFileRange
}

// buildFetchResponse writes a Fetch response into c.out, but leaves out the records. It notes in
// c.splits where the records are in the log files. It returns the total size of the records in bytes,
// and whether the request names an unknown partition.
func (c *minimalServerConn) buildFetchResponse(q requestHeader, req *kmsg.FetchRequest) (total int64, unknown bool) {
	c.beginResponse(q)
	c.splits = c.splits[:0]
	c.out = append(c.out, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0) // Throttle, error, session id.
	c.out = binary.AppendUvarint(c.out, uint64(len(req.Topics)+1))
	left := int64(req.MaxBytes)
	for _, t := range req.Topics {
		topic := c.server.findTopic(t.Topic)
		c.out = binary.AppendUvarint(c.out, uint64(len(t.Topic)+1))
		c.out = append(c.out, t.Topic...)
		c.out = binary.AppendUvarint(c.out, uint64(len(t.Partitions)+1))
		for _, p := range t.Partitions {
			var span logFileRange
			var end int64
			var code int16
			switch log := topic.partition(p.Partition); {
			case log == nil:
				code, unknown = kerr.UnknownTopicOrPartition.Code, true
			case left > 0:
				span, end = log.fileRangeForFetch(p.FetchOffset, min(int64(p.PartitionMaxBytes), left))
			default:
				end = log.endOffset()
			}
			left -= span.size
			total += span.size
			c.encodeFetchPartition(p.Partition, code, end, span)
		}
		c.out = append(c.out, 0)
	}
	c.out = append(c.out, 0)
	c.fillResponseLengthPrefix(total)
	return total, unknown
}

func (c *minimalServerConn) encodeFetchPartition(n int32, code int16, end int64, span logFileRange) {
	c.out = binary.BigEndian.AppendUint32(c.out, uint32(n))
	c.out = binary.BigEndian.AppendUint16(c.out, uint16(code))
	c.out = binary.BigEndian.AppendUint64(c.out, uint64(end)) // High watermark.
	c.out = binary.BigEndian.AppendUint64(c.out, uint64(end)) // Stable offset.
	c.out = append(c.out, 0, 0, 0, 0, 0, 0, 0, 0)             // Log start offset.
	c.out = append(c.out, 1)                                  // No aborted transactions.
	c.out = append(c.out, 0xff, 0xff, 0xff, 0xff)             // No preferred replica.
	c.out = binary.AppendUvarint(c.out, uint64(span.size+1))
	if span.size > 0 {
		c.splits = append(c.splits, fetchResponseFileRange{len(c.out), span})
	}
	c.out = append(c.out, 0)
}

// sendFetchResponse sends the Fetch response that buildFetchResponse has prepared in c.out. While
// sending, it inserts the records from the log file ranges in c.splits. total is the size of these
// records in bytes.
func (c *minimalServerConn) sendFetchResponse(total int64) error {
	if total <= copyBelow {
		return c.sendWithoutSendfile(total)
	}
	sent := 0
	for _, s := range c.splits {
		if err := sendWithMsgMore(c.conn, c.out[sent:s.at]); err != nil {
			return err
		}
		if err := sendFile(c.conn, s.span); err != nil {
			return err
		}
		sent = s.at
	}
	_, err := c.conn.Write(c.out[sent:])
	return err
}

func (c *minimalServerConn) sendWithoutSendfile(total int64) error {
	if len(c.splits) == 0 {
		_, err := c.conn.Write(c.out)
		return err
	}
	if need := len(c.out) + int(total); need > cap(c.batch) {
		c.batch = make([]byte, 0, need+copyBelow)
	}
	whole, sent := c.batch[:0], 0
	for _, s := range c.splits {
		whole = append(whole, c.out[sent:s.at]...)
		n := len(whole)
		whole = whole[:n+int(s.span.size)]
		if _, err := io.ReadFull(io.NewSectionReader(s.span.file, s.span.position, s.span.size), whole[n:]); err != nil {
			return err
		}
		sent = s.at
	}
	_, err := c.conn.Write(append(whole, c.out[sent:]...))
	return err
}
