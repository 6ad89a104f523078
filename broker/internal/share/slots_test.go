package share

import "testing"

func TestOneClientCannotTakeAllSessions(t *testing.T) {
	var slots sessionSlots
	takeAll := func(client string) (n int) {
		for slots.tryTake(client, 20) {
			n++
		}
		return n
	}
	first, second := takeAll("a"), takeAll("b")
	slots.release("a")
	if third := takeAll("a"); first != 18 || second != 2 || third != 1 {
		t.Errorf("the clients got %d, %d and %d sessions, want 18, 2 and 1", first, second, third)
	}
}
