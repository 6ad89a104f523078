package api

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// busyTxns is a transaction coordinator that answers its first calls with the error codes in codes,
// and later calls with success. It records the time and the request of each call.
type busyTxns struct {
	stubTxns
	began time.Time
	codes []int16
	asked []time.Duration
	adds  []txn.AddPartitionsRequest
}

func (b *busyTxns) CallShard(ctx context.Context, _ string, in any) (any, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	add := in.(txn.AddPartitionsRequest)
	b.asked, b.adds = append(b.asked, time.Since(b.began)), append(b.adds, add)
	code := int16(0)
	if n := len(b.asked); n <= len(b.codes) {
		code = b.codes[n-1]
	}
	return txn.NewAddPartitionsResponse(add.AddPartitionsToTxnRequestTransaction, func(string, int32) int16 { return code }), nil
}

func staticSettings(values map[string]string) func(*controller.Image) config.LayeredSettings {
	return func(*controller.Image) config.LayeredSettings { return config.LayeredSettings{Static: values} }
}

func txnProduceRequest(version int16) *kmsg.ProduceRequest {
	req := produceOf(version, -1, "t", kafkaid.ID{1, 0xee}, txnBatchOf(7, 3, 0, "x"))
	req.TransactionID = kmsg.StringPtr("id")
	return req
}

func millis(n ...int) (out []time.Duration) {
	for _, ms := range n {
		out = append(out, time.Duration(ms)*time.Millisecond)
	}
	return out
}

// TestProduceAsksAgain checks that from Produce version 12 on, the broker retries while the
// coordinator answers CONCURRENT_TRANSACTIONS. Its waits double up to add.partitions.to.txn.retry.backoff.ms,
// and it stops after add.partitions.to.txn.retry.backoff.max.ms.
func TestProduceAsksAgain(t *testing.T) {
	busy := kerr.ConcurrentTransactions.Code
	for name, tc := range map[string]struct {
		version  int16
		settings map[string]string
		codes    []int16
		asked    []time.Duration
		want     int16
	}{
		"at once":        {12, nil, nil, millis(0), 0},
		"the third time": {12, nil, []int16{busy, busy}, millis(0, 1, 3), 0},
		"at the end":     {12, nil, slices.Repeat([]int16{busy}, 9), millis(0, 1, 3, 7, 15, 31, 51, 71, 91, 111), 0},
		"never":          {12, nil, slices.Repeat([]int16{busy}, 12), millis(0, 1, 3, 7, 15, 31, 51, 71, 91, 111), busy},
		"never, by id":   {13, nil, slices.Repeat([]int16{busy}, 12), millis(0, 1, 3, 7, 15, 31, 51, 71, 91, 111), busy},
		"as it is set": {12, map[string]string{
			"add.partitions.to.txn.retry.backoff.ms": "7", "add.partitions.to.txn.retry.backoff.max.ms": "20",
		}, slices.Repeat([]int16{busy}, 9), millis(0, 1, 3, 7, 14, 21), busy},
		"not at all, as it is set": {12, map[string]string{"add.partitions.to.txn.retry.backoff.max.ms": "0"}, []int16{busy}, millis(0), busy},
		"another reason":           {12, nil, []int16{kerr.InvalidTxnState.Code}, millis(0), kerr.InvalidTxnState.Code},
		// Before version 12, the producer adds its partitions itself, and it also does the retry.
		"version 11": {11, nil, []int16{busy}, millis(0), kerr.NotEnoughReplicas.Code},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, 1)
				n.createTopic("t", 1, 1)
				coordinator := &busyTxns{began: time.Now(), codes: tc.codes}
				n.Transactions = coordinator
				n.Fake().OnLayers = staticSettings(tc.settings)
				if got := askProduce(t, n, txnProduceRequest(tc.version)); got[0].Code != tc.want {
					t.Errorf("%+v, want %d", got[0], tc.want)
				}
				if !slices.Equal(coordinator.asked, tc.asked) {
					t.Errorf("asked after %v, want %v", coordinator.asked, tc.asked)
				}
			})
		})
	}
}

// TestProduceStopsAskingWithItsClient checks that Produce stops waiting for the coordinator when the
// client disconnects.
func TestProduceStopsAskingWithItsClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		n.createTopic("t", 1, 1)
		n.Transactions = &busyTxns{began: time.Now(), codes: slices.Repeat([]int16{kerr.ConcurrentTransactions.Code}, 9)}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		began := time.Now()
		if _, err := n.Serve(ctx, rawRequestOf(txnProduceRequest(12))); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		if took := time.Since(began); took != 50*time.Millisecond {
			t.Errorf("waited %v", took)
		}
	})
}

// TestWhatIsAskedOfTheCoordinator checks that the leader calls the transaction coordinator only for
// the first Produce of a transaction. Before version 12 the call verifies the partitions, and is
// skipped if verification is off. From version 12 on it adds the partitions.
func TestWhatIsAskedOfTheCoordinator(t *testing.T) {
	off := map[string]string{"transaction.partition.verification.enable": "false"}
	for name, tc := range map[string]struct {
		version  int16
		settings map[string]string
		asked    int
		verify   bool
	}{
		"verified":                {11, nil, 1, true},
		"added":                   {12, nil, 1, false},
		"with verification off":   {11, off, 0, false},
		"added, verification off": {12, off, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1)
			n.createTopic("t", 1, 2)
			coordinator := &busyTxns{}
			n.Transactions, n.Fake().OnLayers = coordinator, staticSettings(tc.settings)
			req := txnProduceRequest(tc.version)
			second := txnProduceRequest(tc.version).Topics[0].Partitions[0]
			second.Partition = 1
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, second)
			if got := askProduce(t, n, req); got[0].Code != 0 || got[1].Code != 0 {
				t.Fatalf("%+v", got)
			}
			if len(coordinator.adds) != tc.asked {
				t.Fatalf("asked %d times, want %d", len(coordinator.adds), tc.asked)
			}
			if tc.asked > 0 {
				add := coordinator.adds[0]
				if add.TransactionalID != "id" || add.ProducerID != 7 || add.ProducerEpoch != 3 || add.VerifyOnly != tc.verify ||
					add.ClientVersion != 2 || len(add.Topics) != 1 || add.Topics[0].Topic != "t" || !slices.Equal(add.Topics[0].Partitions, []int32{0, 1}) {
					t.Errorf("asked %+v", add)
				}
			}
			next := txnProduceRequest(tc.version)
			next.Topics[0].Partitions[0].Records = txnBatchOf(7, 3, 1, "y")
			if got := askProduce(t, n, next); got[0].Code != 0 || got[0].Base != 1 || len(coordinator.adds) != tc.asked {
				t.Errorf("within the transaction: %+v, asked %d times", got, len(coordinator.adds))
			}
		})
	}
}

// TestProduceOfTwoEpochs checks that a request with two epochs of one producer is rejected like a
// request with two producers.
func TestProduceOfTwoEpochs(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 2)
	coordinator := &busyTxns{}
	n.Transactions = coordinator
	req := produceOf(11, -1, "t", kafkaid.ID{}, txnBatchOf(7, 3, 0, "x"), txnBatchOf(7, 4, 0, "y"))
	req.TransactionID = kmsg.StringPtr("id")
	for i, got := range askProduce(t, n, req) {
		if got.Code != kerr.InvalidProducerIDMapping.Code {
			t.Errorf("partition %d: %+v", i, got)
		}
	}
	if len(coordinator.adds) != 0 {
		t.Errorf("asked %+v", coordinator.adds)
	}
}

// TestProduceEntersOnlyWhatIsHere checks that Produce does not add other brokers' partitions,
// internal topics or unknown topics to a transaction.
func TestProduceEntersOnlyWhatIsHere(t *testing.T) {
	n := newNode(t, 2)
	n.createTopic("elsewhere", 1, 1, 2)
	n.createTopic(config.OffsetsTopic, 2, 1)
	coordinator := &busyTxns{}
	n.Transactions = coordinator
	for topic, want := range map[string]*kerr.Error{
		"elsewhere": kerr.NotLeaderForPartition, config.OffsetsTopic: kerr.InvalidTopicException, "none": kerr.UnknownTopicOrPartition,
	} {
		req := txnProduceRequest(9)
		req.Topics[0].Topic = topic
		if got := askProduce(t, n, req); got[0].Code != want.Code {
			t.Errorf("%s: %+v, want %v", topic, got, want)
		}
	}
	if len(coordinator.adds) != 0 {
		t.Errorf("asked %+v", coordinator.adds)
	}
}

// TestTxnOffsetCommitThatDoesNotEnter checks that the offsets do not reach the group coordinator if
// the group's partition of __consumer_offsets cannot be verified or added to the transaction.
func TestTxnOffsetCommitThatDoesNotEnter(t *testing.T) {
	for version, tc := range map[int16]struct{ from, want *kerr.Error }{
		1: {kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable},
		3: {kerr.TransactionAbortable, kerr.InvalidTxnState},
		4: {kerr.TransactionAbortable, kerr.TransactionAbortable},
		5: {kerr.ProducerFenced, kerr.InvalidProducerEpoch},
	} {
		env := newStubbedEnv(t)
		coordinator := &busyTxns{codes: []int16{tc.from.Code}}
		env.Transactions, env.Groups = coordinator, unavailableGroups{err: errors.New("the group was asked")}
		req := authzCaseNamed(t, "TxnOffsetCommit").req().(*kmsg.TxnOffsetCommitRequest)
		req.Version, req.Topics = version, req.Topics[:1]
		req.Topics[0].Partitions = req.Topics[0].Partitions[:1]
		if got := ask(t, env, req).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode; got != tc.want.Code {
			t.Errorf("version %d: %v, want %v", version, kerr.TypedErrorForCode(got), tc.want)
		}
		if verify := coordinator.adds[0].VerifyOnly; verify != (version < 5) {
			t.Errorf("version %d verifies only: %v", version, verify)
		}
	}
	env := newStubbedEnv(t)
	req := authzCaseNamed(t, "TxnOffsetCommit").req().(*kmsg.TxnOffsetCommitRequest)
	req.Group = ""
	if got := ask(t, env, req).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[1].ErrorCode; got != kerr.InvalidGroupID.Code {
		t.Errorf("a group without a name: %d", got)
	}
	req = authzCaseNamed(t, "TxnOffsetCommit").req().(*kmsg.TxnOffsetCommitRequest)
	req.Topics = req.Topics[2:]
	env.Transactions = unavailableTxns{errors.New("the coordinator was asked")}
	for _, p := range ask(t, env, req).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions {
		if p.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			t.Errorf("nothing that is there: %+v", p)
		}
	}
}

// TestFencedOfOldVersions checks that request versions before 2 get INVALID_PRODUCER_EPOCH instead of
// PRODUCER_FENCED.
func TestFencedOfOldVersions(t *testing.T) {
	for version := int16(0); version <= 3; version++ {
		want := kerr.ProducerFenced.Code
		if version < 2 {
			want = kerr.InvalidProducerEpoch.Code
		}
		env := newStubbedEnv(t)
		env.Transactions = &busyTxns{codes: []int16{kerr.ProducerFenced.Code, kerr.ProducerFenced.Code}}
		offsets := authzCaseNamed(t, "AddOffsetsToTxn").req()
		offsets.SetVersion(version)
		if got := ask(t, env, offsets).(*kmsg.AddOffsetsToTxnResponse).ErrorCode; got != want {
			t.Errorf("AddOffsetsToTxn version %d: %d, want %d", version, got, want)
		}
		partitions := authzCaseNamed(t, "AddPartitionsToTxn").req()
		partitions.SetVersion(version)
		if got := ask(t, env, partitions).(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode; got != want {
			t.Errorf("AddPartitionsToTxn version %d: %d, want %d", version, got, want)
		}
	}
}
