package hostile

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestLocate checks that EncodeAndLocateFields finds plausible positions in every version of every
// request. Writing a field's current value back must not change the request, and every length must
// fit into the body.
func TestLocate(t *testing.T) {
	f := NewRequestGenerator(rand.New(rand.NewPCG(1, 2)), []string{"t"}, []string{"g"})
	found := map[FieldKind]int{}
	for key := range int16(kmsg.MaxKey + 1) {
		if kmsg.RequestForKey(key) == nil {
			continue
		}
		for version := range kmsg.RequestForKey(key).MaxVersion() + 1 {
			frame := EncodeAndLocateFields(f.RandomRequest(key, version))
			for _, at := range frame.Fields {
				found[at.Kind]++
				n := frame.FieldValue(at)
				if body := frame.CopyBodyReplacingField(at, n); at.Width <= 8 && !bytes.Equal(body, frame.Body) {
					t.Fatalf("%s version %d: %s is %d, and writing that changes\n%x to\n%x", kmsg.NameForKey(key), version, at.Path, n, frame.Body, body)
				}
				if at.Kind != Number && (n < -1 || n > int64(len(frame.Body))) {
					t.Errorf("%s version %d: the length of %s is %d in %x", kmsg.NameForKey(key), version, at.Path, n, frame.Body)
				}
			}
		}
	}
	for kind := Number; kind <= Array; kind++ {
		if found[kind] < 50 {
			t.Errorf("%d fields of kind %d were found", found[kind], kind)
		}
	}
}

func TestLocateKnowsPlaces(t *testing.T) {
	r := kmsg.NewPtrHeartbeatRequest()
	r.Version, r.Group, r.Generation, r.MemberID = 4, "group", 0x01020304, "me"
	frame := EncodeAndLocateFields(r)
	want := map[string]FieldPosition{
		"Heartbeat.Group":      {Kind: Text, Offset: 0, Width: 1, Compact: true},
		"Heartbeat.Generation": {Kind: Number, Offset: 6, Width: 4},
		"Heartbeat.MemberID":   {Kind: Text, Offset: 10, Width: 1, Compact: true},
		"Heartbeat.InstanceID": {Kind: Text, Offset: 13, Width: 1, Compact: true},
	}
	for _, at := range frame.Fields {
		w, ok := want[at.Path]
		w.Path = at.Path
		if !ok || at != w {
			t.Errorf("found %+v, want %+v", at, w)
		}
		delete(want, at.Path)
	}
	for path := range want {
		t.Errorf("%s was not found", path)
	}
}

func TestNullReplacesLongString(t *testing.T) {
	r := kmsg.NewPtrHeartbeatRequest()
	r.Version, r.Group, r.MemberID, r.InstanceID = 4, "group", "me", new(strings.Repeat("i", 200))
	frame := EncodeAndLocateFields(r)
	frame.Fields = []FieldPosition{{Kind: Text, Offset: 13, Width: 2, Compact: true}}
	got := setFieldToNull(rand.New(rand.NewPCG(1, 2)), frame, frame)
	r.InstanceID = nil
	if want := r.AppendTo(nil); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}

// TestMutate checks that each kind of mutation usually changes the request.
func TestMutate(t *testing.T) {
	slow.Test(t)
	rng := rand.New(rand.NewPCG(3, 4))
	f := NewRequestGenerator(rng, []string{"t"}, []string{"g"})
	same := map[string]int{}
	for range 5_000 {
		a := EncodeAndLocateFields(f.RandomRequest(int16(kmsg.Produce), 9))
		body, how := MutateRequest(rng, a, EncodeAndLocateFields(f.RandomRequest(int16(kmsg.Metadata), 12)))
		if bytes.Equal(body, a.Body) {
			same[how]++
		}
	}
	for how, n := range same {
		if n > 200 {
			t.Errorf("%q changed nothing %d times", how, n)
		}
	}
}
