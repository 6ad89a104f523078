package script

import (
	"cmp"
	"fmt"
	"sync"
	"time"
)

// Header is a record header. A nil Value represents Kafka's null.
type Header struct {
	Key   string
	Value []byte
}

// Record is a record to send, or a record that was read. A nil key or value represents Kafka's
// null.
type Record struct {
	Key, Value []byte
	Headers    []Header
	Partition  int   // Set to Any to let the client choose the partition.
	Timestamp  int64 // In ms. 0 means now.
	Offset     int64
}

// Any is a special partition number that lets the client choose the partition from the record's
// key.
const Any = -1

// PartitionOffset is the partition and offset of an acknowledged record.
type PartitionOffset struct {
	Partition int
	Offset    int64
}

// ProducerOptions configures a producer.
type ProducerOptions struct {
	Codec           string // Empty means none.
	Idempotent      bool
	MaxBytes        int // 0 means the client's default.
	TransactionalID string
}

// Producer sends records. Its transaction methods return ErrNotApplicable if the client library does
// not support transactions.
type Producer interface {
	Send(topic string, records []Record) ([]PartitionOffset, error)
	BeginTransaction() error
	Commit() error
	Abort() error
	SendOffsetToTransaction(member Consumer, group, topic string, partition int, offset int64) error
	Close() error
}

// NonTransactionalProducer provides transaction methods that return ErrNotApplicable. A Producer
// embeds it if its client library does not support transactions.
type NonTransactionalProducer struct{}

// BeginTransaction returns ErrNotApplicable.
func (NonTransactionalProducer) BeginTransaction() error { return ErrNotApplicable }

// Commit returns ErrNotApplicable.
func (NonTransactionalProducer) Commit() error { return ErrNotApplicable }

// Abort returns ErrNotApplicable.
func (NonTransactionalProducer) Abort() error { return ErrNotApplicable }

// SendOffsetToTransaction returns ErrNotApplicable.
func (NonTransactionalProducer) SendOffsetToTransaction(Consumer, string, string, int, int64) error {
	return ErrNotApplicable
}

// Consumer reads records, with or without a group.
type Consumer interface {
	Poll(within time.Duration) ([]Record, error)
	// AssignedPartitions returns the partitions assigned to this group member, each formatted as
	// "topic/partition".
	AssignedPartitions() []string
	// Commit commits the offsets of all polled records. CommitOffset commits one given offset.
	Commit() error
	CommitOffset(topic string, partition int, offset int64) error
	Close() error
}

// Client is the interface through which the test scripts use a Kafka client library. A method
// returns ErrNotApplicable if the library does not support the operation.
type Client interface {
	// CheckFeatureSupport returns an error if the client does not support the named feature, such as
	// "transactions" or a compression codec.
	CheckFeatureSupport(feature string) error
	NewProducer(ProducerOptions) (Producer, error)
	NewStandaloneConsumer(topic string, partitions int, committed bool, start int64) (Consumer, error)
	NewGroupConsumer(group string, topics []string, protocol string) (Consumer, error)

	CommittedOffset(group, topic string, partition int) (int64, error)
	StartAndEndOffsets(topic string, partition int) (begin, end int64, err error)
	OffsetForTime(topic string, partition int, ms int64) (int64, error) // -1 if there is none.

	CreateTopic(topic string, partitions int, config map[string]string) error
	Topics() ([]string, error)
	PartitionCount(topic string) (int, error)
	TopicConfig(topic, name string) (string, error)
	AlterConfig(topic, name, value string) error
	AddPartitions(topic string, total int) error
	DeleteRecords(topic string, partition int, before int64) error
	Groups() ([]string, error)
	DeleteGroup(group string) error
	DeleteTopic(topic string) error

	// ErrorName returns the name of the error in the Kafka protocol. If there is no such name, it
	// returns the error's text.
	ErrorName(error) string
	IsFencedError(error) bool
}

// NewNotApplicableError returns an error that wraps ErrNotApplicable and includes the given reason.
func NewNotApplicableError(reason string) error {
	return fmt.Errorf("%s: %w", reason, ErrNotApplicable)
}

// groupMember is a consumer group member. It polls records and commits offsets in its own goroutine.
type groupMember struct {
	consumer Consumer
	stop     chan struct{}
	ended    chan struct{}
	once     sync.Once

	mu struct {
		sync.Mutex

		records []Record
		held    []string
		err     error
	}
}

func joinGroup(r *TestRun, c Client, group string, topics []string, protocol string) *groupMember {
	consumer, err := c.NewGroupConsumer(group, topics, protocol)
	r.RequireNoError(err)
	m := &groupMember{consumer: consumer, stop: make(chan struct{}), ended: make(chan struct{})}
	go m.runPollLoop()
	return m
}

func (m *groupMember) runPollLoop() {
	defer close(m.ended)
	err := m.poll()
	err = cmp.Or(err, m.consumer.Close())
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.err = err
}

func (m *groupMember) poll() error {
	for {
		select {
		case <-m.stop:
			return nil
		default:
		}
		got, err := m.consumer.Poll(200 * time.Millisecond)
		if err == nil && len(got) > 0 {
			err = m.consumer.Commit()
		}
		if err != nil {
			return err
		}
		m.mu.Lock()
		m.mu.records = append(m.mu.records, got...)
		m.mu.held = m.consumer.AssignedPartitions()
		m.mu.Unlock()
	}
}

// leave makes the member leave the group and waits for its goroutine to finish.
func (m *groupMember) leave(r *TestRun) {
	m.once.Do(func() { close(m.stop) })
	select {
	case <-m.ended:
	case <-time.After(30 * time.Second):
		r.Fail("a member did not leave within 30 s")
	}
	_ = m.consumedRecords(r)
}

// consumedRecords returns the records read so far. It ends the script if the member has failed.
func (m *groupMember) consumedRecords(r *TestRun) []Record {
	m.mu.Lock()
	records, err := m.mu.records, m.mu.err
	m.mu.Unlock()
	r.RequireNoError(err)
	return records
}

func (m *groupMember) ownedPartitions() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.held
}
