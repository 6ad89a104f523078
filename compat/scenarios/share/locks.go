package share

import (
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var lockScenarios = []scenario.Scenario{
	{ID: "share.lock.expires", Level: scenario.Core, Rule: "When a lock expires, a waiting member gets the unacknowledged record, and the first member cannot acknowledge it.", Sources: []string{"KIP-932"}, Since: "4.2", Slow: true, Limit: slowLimit, Run: testLockExpires},
	{ID: "share.lock.last-delivery", Level: scenario.Core, Rule: "A record is archived without any request when the lock of its last delivery expires.", Sources: []string{"KIP-932"}, Since: "4.3", Slow: true, Limit: slowLimit, Run: testLockExpiryAtDeliveryLimit},
	{ID: "share.renew.extends-lock", Level: scenario.Core, Rule: "A renewal starts the lock again, and does not count as a delivery.", Sources: []string{"KIP-1222"}, Since: "4.2", Slow: true, Limit: slowLimit, Run: testLockRenewalDelaysExpiry},
	{ID: "share.renew.with-other-types", Level: scenario.Core, Rule: "A renewal can be mixed with other types, and the response has the duration of the lock.", Sources: []string{"KIP-1222"}, Since: "4.2", Run: testLockRenewalWithAcceptAndRelease},
	{ID: "share.renew.in-fetch", Level: scenario.Core, Rule: "A ShareFetch that renews locks must have all limits at zero, and acquires nothing.", Sources: []string{"KIP-1222"}, Since: "4.2", Run: testLockRenewalInFetch},
	{ID: "share.renew.needs-flag", Level: scenario.Detail, Rule: "A renewal is invalid without IsRenewAck, and therefore in version 1.", Sources: []string{"KIP-1222"}, Since: "4.2", Run: testLockRenewalRequiresRenewFlag},
	{ID: "share.renew.disabled", Level: scenario.Core, Rule: "A share group with share.renew.acknowledge.enable=false rejects renewals with INVALID_RECORD_STATE.", Sources: []string{"KIP-1240"}, Since: "4.3", Run: testLockRenewalDisabled},
}

// chooseShortLockDuration returns a short record lock duration that the broker allows. It also
// returns the group config, as NAME=VALUE, that sets this duration. The duration is at least 4 s, so
// that a slow machine can answer a request before the lock expires.
func chooseShortLockDuration(t *scenario.T) (time.Duration, string) {
	millis, err := strconv.Atoi(t.ConfigValue(kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), "group.share.min.record.lock.duration.ms"))
	if err != nil {
		millis = 15_000 // Kafka's default.
	}
	millis = max(millis, 4000)
	return time.Duration(millis) * time.Millisecond, fmt.Sprintf("share.record.lock.duration.ms=%d", millis)
}

func testLockExpires(t *scenario.T) {
	duration, setting := chooseShortLockDuration(t)
	first := newGroupFixture(t, 1, setting).produce(3).joinNewMember()
	began, second := time.Now(), first.newMember()
	first.requireAcquiredRanges("0-2#1")
	first.acknowledge(newAcknowledgement(0, 0, accept), newAcknowledgement(2, 2, reject))
	second.requireLongPollReturnsAfter("1#2", func() {})
	requireMinElapsedTime(t, began, duration)
	first.requireAcknowledgeError(kerr.InvalidRecordState, newAcknowledgement(1, 1, accept))
	second.acknowledge(newAcknowledgement(1, 1, accept))
}

func testLockExpiryAtDeliveryLimit(t *scenario.T) {
	_, setting := chooseShortLockDuration(t)
	m := newMemberWithAcquiredRecords(t, 1, setting, "share.delivery.count.limit=2")
	m.acknowledge(newAcknowledgement(0, 0, release))
	m.requireAcquiredRanges("0#2")
	m.waitForLag(0)
	m.requireNothingToAcquire()
}

func testLockRenewalDelaysExpiry(t *scenario.T) {
	duration, setting := chooseShortLockDuration(t)
	m := newMemberWithAcquiredRecords(t, 1, setting)
	t.Sleep(500 * time.Millisecond)
	renewed := time.Now()
	m.acknowledge(newAcknowledgement(0, 0, renew))
	m.newMember().requireAcquiredRanges("0#2")
	requireMinElapsedTime(t, renewed, duration)
}

func testLockRenewalWithAcceptAndRelease(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 3, "share.record.lock.duration.ms=45000")
	scenario.RequireEqual(t, "lock duration", m.tryAcknowledge(m.newAcknowledgeRequest(newAcknowledgement(0, 2, accept, renew, release))).AcquisitionLockTimeoutMillis, 45000)
	m.newMember().requireAcquiredRanges("2#2")
	m.acknowledge(newAcknowledgement(1, 1, accept))
}

func testLockRenewalInFetch(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1)
	m.produce(1)
	renewal := func(r *kmsg.ShareFetchRequest) {
		withAcknowledgement(newAcknowledgement(0, 0, renew))(r)
		r.IsRenewAck, r.MaxWaitMillis, r.MinBytes, r.MaxBytes, r.MaxRecords = true, 0, 0, 0, 0
	}
	t.CheckDetails(func() {
		t.RequireErrorCode("a renewal with MaxRecords", m.tryFetch(renewal, withMaxRecords(1)).ErrorCode, kerr.InvalidRequest)
	})
	t.RequireNoErrorCode("the renewal", m.fetchOnePartition(renewal).AcknowledgeErrorCode)
	m.requireAcquiredRanges("1#1")
}

func testLockRenewalRequiresRenewFlag(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1)
	t.ForEachAPIVersion(kmsg.ShareAcknowledge, 1, 2, func(version int16) {
		req := m.newAcknowledgeRequest(newAcknowledgement(0, 0, renew))
		m.version, req.IsRenewAck = version, false
		t.RequireErrorCode("the renewal", m.sendAcknowledgeRequest(req), kerr.InvalidRequest)
	})
}

func testLockRenewalDisabled(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1, "share.renew.acknowledge.enable=false")
	m.requireAcknowledgeError(kerr.InvalidRecordState, newAcknowledgement(0, 0, renew))
	m.acknowledge(newAcknowledgement(0, 0, accept))
}
