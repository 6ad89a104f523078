package metadata

import (
	"bytes"
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// introduced holds the first record version of each field that was added after version 0.
var introduced = map[RecordType]map[string]int16{
	KeyRegisterBroker:           {"InControlledShutdown": 1, "IsMigratingZkBroker": 2, "LogDirs": 3, "CordonedLogDirs": 4},
	KeyPartition:                {"Directories": 1, "ELR": 2, "LastKnownELR": 2},
	KeyPartitionChange:          {"Directories": 1, "ELR": 2, "LastKnownELR": 2},
	KeyBrokerRegistrationChange: {"InControlledShutdown": 1, "LogDirs": 2, "CordonedLogDirs": 3},
}

// nullable lists the slice fields for which nil and empty have different meanings.
var nullable = map[RecordType][]string{
	KeyRegisterBroker:           {"CordonedLogDirs"},
	KeyPartition:                {"ELR", "LastKnownELR"},
	KeyPartitionChange:          {"ISR", "Replicas", "RemovingReplicas", "AddingReplicas", "ELR", "LastKnownELR", "Directories"},
	KeyBrokerRegistrationChange: {"CordonedLogDirs"},
}

// fillRandomly sets v to a random value. If null is true, v is a nullable slice and may also be empty but not
// nil.
func fillRandomly(t *rapid.T, v reflect.Value, null bool) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fillRandomly(t, v.Field(i), false)
		}
	case reflect.Pointer:
		if rapid.Bool().Draw(t, "set") {
			v.Set(reflect.New(v.Type().Elem()))
			fillRandomly(t, v.Elem(), false)
		}
	case reflect.Slice:
		n := rapid.IntRange(-1, 3).Draw(t, "len")
		if n < 0 || n == 0 && !null {
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fillRandomly(t, v.Index(i), false)
		}
	case reflect.Array:
		for i := range v.Len() {
			fillRandomly(t, v.Index(i), false)
		}
	case reflect.String:
		v.SetString(rapid.StringN(0, 6, 300).Draw(t, "string"))
	case reflect.Bool:
		v.SetBool(rapid.Bool().Draw(t, "bool"))
	case reflect.Float64:
		v.SetFloat(float64(rapid.Int32().Draw(t, "float")) / 4)
	case reflect.Uint8, reflect.Uint16:
		v.SetUint(rapid.Uint64Range(0, 255).Draw(t, "uint"))
	default:
		bits := v.Type().Bits()
		v.SetInt(rapid.Int64Range(-1<<(bits-1), 1<<(bits-1)-1).Draw(t, "int"))
	}
}

// drawRecord returns a random record and version. It sets only the fields that exist in that version.
func drawRecord(t *rapid.T) (Record, int16) {
	key := rapid.SampledFrom(slices.Sorted(maps.Keys(recordTypes))).Draw(t, "key")
	version := rapid.Int16Range(0, key.MaxVersion()).Draw(t, "version")
	r := recordTypes[key].make()
	v := reflect.ValueOf(r).Elem()
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if introduced[key][name] <= version {
			fillRandomly(t, v.Field(i), slices.Contains(nullable[key], name))
		}
	}
	return r, version
}

func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r, version := drawRecord(t)
		in := EncodeRecord(r, version)
		got, v, err := DecodeRecordAndVersion(in)
		if err != nil {
			t.Fatalf("%s: %v", r.RecordType(), err)
		}
		if v != version {
			t.Fatalf("version %d became %d", version, v)
		}
		if diff := cmp.Diff(r, got); diff != "" {
			t.Fatalf("(-in +out)\n%s", diff)
		}
		if again := EncodeRecord(got, v); !bytes.Equal(in, again) {
			t.Fatalf("%x became %x", in, again)
		}
	})
}

// TestPrefix checks that a truncated record, or one with an extra byte, gives a MalformedRecordError.
func TestPrefix(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r, version := drawRecord(t)
		in := EncodeRecord(r, version)
		n := rapid.IntRange(0, len(in)-1).Draw(t, "cut")
		if _, err := DecodeRecord(in[:n]); !isMalformedError(err) {
			t.Fatalf("%d of %d bytes of %s: %v", n, len(in), r.RecordType(), err)
		}
		if _, err := DecodeRecord(append(in, 0)); !isMalformedError(err) {
			t.Fatalf("one byte more than %s: %v", r.RecordType(), err)
		}
	})
}

func isMalformedError(err error) bool {
	_, ok := errors.AsType[*MalformedRecordError](err)
	return ok
}

func TestDecodeRefuses(t *testing.T) {
	for name, tc := range map[string]struct {
		in   []byte
		want error
	}{
		"nothing":                     {nil, &MalformedRecordError{Key: "frame", Reason: "bad varint"}},
		"frame version 0":             {[]byte{0, 20, 0, 0}, &MalformedRecordError{Key: "frame", Reason: "frame version 0, only 1 is known"}},
		"key never released":          {[]byte{1, 6, 0, 0}, &UnknownRecordTypeError{Key: 6}},
		"key above 16 bits":           {[]byte{1, 0x80, 0x80, 0x04, 0, 0}, &UnknownRecordTypeError{Key: 65536}},
		"version one too new":         {[]byte{1, 5, 3, 0}, &UnsupportedVersionError{Key: KeyPartitionChange, Version: 3, Max: 2}},
		"array longer than its bytes": {[]byte{1, 14, 0, 0xff, 0xff, 0xff, 0x7f}, &MalformedRecordError{Key: "CLIENT_QUOTA_RECORD", Reason: "array of 268435454 elements with 0 bytes left"}},
		"null where it may not be":    {[]byte{1, 28, 0, 0, 0}, &MalformedRecordError{Key: "CLEAR_ELR_RECORD", Reason: "string is null"}},
		"tag with spare bytes":        {[]byte{1, 25, 0, 1, 0, 3, 1, 9, 9}, &MalformedRecordError{Key: "ABORT_TRANSACTION_RECORD", Reason: "tagged field 0 has 2 bytes too many"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := DecodeRecord(tc.in)
			if diff := cmp.Diff(tc.want, err); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}

// TestUnknownTagIsDropped checks that the decoder ignores an unknown tagged field, because Kafka's
// tagged fields are optional.
func TestUnknownTagIsDropped(t *testing.T) {
	got, err := DecodeRecord([]byte{1, 20, 0, 1, 77, 2, 1, 2})
	if diff := cmp.Diff(Record(&NoOpRecord{}), got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestEncodePanicsOnFieldBeyondVersion(t *testing.T) {
	for name, f := range map[string]func(){
		"plain field":      func() { EncodeRecord(&PartitionRecord{Directories: make([]kafkaid.ID, 1)}, 0) },
		"tagged field":     func() { EncodeRecord(&PartitionRecord{ELR: []int32{}}, 1) },
		"version too new":  func() { EncodeRecord(&NoOpRecord{}, 1) },
		"voter of version": func() { EncodeControlRecord(&LeaderChangeMessage{Version: 2}) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
			}()
			f()
		})
	}
}

func TestControlRoundTrip(t *testing.T) {
	dir := kafkaid.ID{1, 2, 3}
	for name, r := range map[string]ControlRecord{
		"leader change 0": &LeaderChangeMessage{LeaderID: 3, Voters: []LeaderChangeVoter{{ID: 3}, {ID: 4}}, GrantingVoters: []LeaderChangeVoter{{ID: 3}}},
		"leader change 1": &LeaderChangeMessage{Version: 1, LeaderID: 3, Voters: []LeaderChangeVoter{{3, dir}}, GrantingVoters: []LeaderChangeVoter{{3, dir}}},
		"header":          &SnapshotHeaderRecord{LastContainedLogTimestamp: 77},
		"footer":          &SnapshotFooterRecord{},
		"kraft.version":   &KRaftVersionRecord{KRaftVersion: 1},
		"voters": &VotersRecord{Voters: []VoterNode{
			{ID: 1, DirectoryID: dir, MaxKRaftVersion: 1, Endpoints: []VoterEndpoint{{"CONTROLLER", "a.example", 9093}}},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := DecodeControlRecord(r.ControlType(), EncodeControlRecord(r))
			if diff := cmp.Diff(r, got); err != nil || diff != "" {
				t.Errorf("%v\n%s", err, diff)
			}
		})
	}
	if _, err := DecodeControlRecord(9, nil); err == nil {
		t.Error("control type 9 was read")
	}
	if _, err := DecodeControlRecord(ControlLeaderChange, []byte{0, 2, 0}); !isMalformedError(err) {
		t.Errorf("leader change version 2: %v", err)
	}
}

// FuzzDecode checks that DecodeRecordAndVersion returns one of this package's error types, or a
// record whose encoding survives a round trip.
func FuzzDecode(f *testing.F) {
	f.Add(EncodeRecord(NewPartitionChangeRecord(kafkaid.ID{1}, 3), 2))
	f.Add(EncodeRecord(&RegisterBrokerRecord{Rack: new("r"), LogDirs: make([]kafkaid.ID, 2)}, 4))
	f.Add(EncodeRecord(&ClientQuotaRecord{Entity: []QuotaEntity{{Type: "user"}}, Name: "producer_byte_rate"}, 0))
	f.Fuzz(func(t *testing.T, in []byte) {
		r, version, err := DecodeRecordAndVersion(in)
		if err != nil {
			_, unknown := errors.AsType[*UnknownRecordTypeError](err)
			_, newer := errors.AsType[*UnsupportedVersionError](err)
			if !isMalformedError(err) && !unknown && !newer {
				t.Fatalf("unnamed error %T: %v", err, err)
			}
			return
		}
		out := EncodeRecord(r, version)
		again, err := DecodeRecord(out)
		if err != nil {
			t.Fatalf("%x encodes to %x, which fails: %v", in, out, err)
		}
		if !bytes.Equal(out, EncodeRecord(again, version)) {
			t.Fatalf("%x is not stable", out)
		}
	})
}

func BenchmarkDecodePartition(b *testing.B) {
	in := EncodeRecord(&PartitionRecord{Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}, Directories: make([]kafkaid.ID, 3)}, 2)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := DecodeRecord(in); err != nil {
			b.Fatal(err)
		}
	}
}
