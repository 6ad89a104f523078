package declared

import (
	"errors"
	"testing"
)

func TestRefusalBeforeADeletionEndsApply(t *testing.T) {
	p, refusal := Plan{Changes: []Change{{Kind: Topics, Action: Delete, Name: "t"}, {Kind: ACLs, Action: Delete}}}, errors.New("not flushed")
	if err := p.Apply(t.Context(), nil, func() error { return refusal }); !errors.Is(err, refusal) {
		t.Errorf("got %v", err)
	}
}
