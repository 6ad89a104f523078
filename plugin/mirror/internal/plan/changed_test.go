package plan

import "testing"

// Apache Kafka answers without an error for the start of a share group that it cannot read.
func TestOffsetThatOnlyOnePollHasIsAChange(t *testing.T) {
	with, without := &Round{Offsets: Offsets{"g": {{Topic: "t"}: {At: 1}}}}, &Round{}
	if with.Changed(without, []string{"t"}) == "" || without.Changed(with, []string{"t"}) == "" {
		t.Error("the promotion goes on")
	}
	if why := with.Changed(without, []string{"other"}); why != "" {
		t.Error(why)
	}
}
