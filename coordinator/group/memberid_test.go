package group

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestMemberIDOfLongestClientIDFitsIntoRecords(t *testing.T) {
	s := &Shard{rand: rand.New(rand.NewPCG(1, 1))}
	for _, char := range []string{"x", "\xff", "\U00010000"} {
		if n := len(s.newMemberID(strings.Repeat(char, math.MaxInt16/len(char)))); n > math.MaxInt16 {
			t.Errorf("a client id of %q gives a member id of %d bytes", char, n)
		}
	}
}
