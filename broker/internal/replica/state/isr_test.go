package state

import "testing"

func TestLoneLeaderTellsALossUntilItIsAccepted(t *testing.T) {
	s := newLeaderState(t, testConfig(), 1, 1)
	answer := func(p *ISRProposal, verdict ISRProposalOutcome) {
		t.Helper()
		if p == nil || p.LossEpoch != 1 || len(p.ISR) != 1 {
			t.Fatalf("the proposal is %+v", p)
		}
		s.Step(epoch0, AlterPartitionResponseReceived{Proposal: p.ID, Verdict: verdict, LeaderEpoch: 1, PartitionEpoch: 2, ISR: []int32{1}})
	}
	if answer(s.Step(epoch0, LossNoticed{}).Propose, Reverted); !s.NeedsISRCheck() {
		t.Fatal("nothing repeats a proposal that was refused")
	}
	if answer(s.Step(epoch0, ISRCheckTick{}).Propose, Accepted); s.NeedsISRCheck() {
		t.Error("the leader goes on although the controller knows of the loss")
	}
}

func TestAnswerToAnEarlierProposalTellsNoLoss(t *testing.T) {
	s := newLeaderState(t, testConfig(), 2, 1)
	earlier := s.Step(epoch0, followerFetchEvent(2, 0, 0)).Propose
	if p := s.Step(epoch0, LossNoticed{}).Propose; earlier == nil || p != nil {
		t.Fatalf("the proposals are %+v and %+v", earlier, p)
	}
	answer := AlterPartitionResponseReceived{Proposal: earlier.ID, LeaderEpoch: 1, PartitionEpoch: 2, ISR: []int32{1, 2}}
	if p := s.Step(epoch0, answer).Propose; p == nil || p.LossEpoch != 1 || len(p.ISR) != 2 {
		t.Errorf("the next proposal is %+v", p)
	}
}

// The controller that has accepted the loss may have been one that does not store it.
func TestLaterProposalsRepeatTheLoss(t *testing.T) {
	s := newLeaderState(t, testConfig(), 2, 1)
	told := s.Step(epoch0, LossNoticed{}).Propose
	s.Step(epoch0, AlterPartitionResponseReceived{Proposal: told.ID, LeaderEpoch: 1, PartitionEpoch: 2, ISR: []int32{1}})
	if p := s.Step(epoch0, followerFetchEvent(2, 0, 0)).Propose; p == nil || p.LossEpoch != 1 {
		t.Errorf("the proposal that adds the follower is %+v", p)
	}
}
