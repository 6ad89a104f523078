package rpc

import (
	"slices"
	"testing"
)

// TestChargeAtItsBound checks that memory is reserved when the counted bytes reach exactly
// ChargeStep, and that the count then starts again.
func TestChargeAtItsBound(t *testing.T) {
	var got []int64
	call := &Request{Reserve: func(n int64) error { got = append(got, n); return nil }}
	for _, n := range []int64{ChargeStep - 1, 1, ChargeStep - 1, 5} {
		if err := call.Charge(n); err != nil {
			t.Fatal(err)
		}
	}
	if want := []int64{ChargeStep, ChargeStep + 4}; !slices.Equal(got, want) {
		t.Errorf("reserved %v, want %v", got, want)
	}
}
