package acl

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// These constants are the numbers that Kafka's protocol uses for the fields of a Binding or a Filter.
const (
	anyValue                                      = 1
	topicType                                     = 2
	matchPattern, literalPattern, prefixedPattern = 2, 3, 4
	deny, allow                                   = 2, 3
	allOperations, read, write                    = 2, 3, 4
)

// impliedBy maps an operation to the other operations that imply it. For example, an ACL that allows
// Read also allows Describe.
var impliedBy = map[kmsg.ACLOperation][]kmsg.ACLOperation{
	kmsg.ACLOperationDescribe:        {kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter},
	kmsg.ACLOperationDescribeConfigs: {kmsg.ACLOperationAlterConfigs},
}

// naiveAuthorizer is a simple model of Index. It applies the rules of Kafka's StandardAuthorizer to one ACL
// after the other.
type naiveAuthorizer []*Binding

func coversName(b *Binding, name string) bool {
	if b.PatternType == prefixedPattern {
		return strings.HasPrefix(name, b.ResourceName)
	}
	return b.ResourceName == name || b.ResourceName == "*"
}

func (l naiveAuthorizer) authorize(a *AccessRequest, name string) Decision {
	d := NoACLs
	for _, b := range l {
		switch op := kmsg.ACLOperation(b.Operation); {
		case b.ResourceType != int8(a.ResourceType) || !coversName(b, name):
		case b.Principal != a.Principal && b.Principal != "User:*",
			b.Host != a.Host.String() && b.Host != "*",
			op != a.Operation && op != allOperations && (b.PermissionType == deny || !slices.Contains(impliedBy[a.Operation], op)):
			d = max(d, NotAllowed)
		case b.PermissionType == deny:
			return Denied
		default:
			d = Allowed
		}
	}
	return d
}

func (l naiveAuthorizer) filter(f *Filter) (out naiveAuthorizer) {
	number := func(want, got int8) bool { return want == anyValue || want == got }
	text := func(want *string, got string) bool { return want == nil || *want == got }
	for _, b := range l {
		pattern := number(int8(f.ResourcePatternType), b.PatternType) && text(f.ResourceName, b.ResourceName)
		if f.ResourcePatternType == matchPattern {
			pattern = f.ResourceName == nil || coversName(b, *f.ResourceName)
		}
		if pattern && number(int8(f.ResourceType), b.ResourceType) && text(f.Principal, b.Principal) && text(f.Host, b.Host) &&
			number(int8(f.Operation), b.Operation) && number(int8(f.PermissionType), b.PermissionType) {
			out = append(out, b)
		}
	}
	return out
}

// resourceNames share prefixes, so that the nodes of the index's prefix trees split and merge. In
// UTF-8, ä and ö begin with the same byte.
var resourceNames = []string{"ab", "a", "abcd", "abce", "abc", "ac", "b", "*", "a*", "ä", "ö"}

func pick[T any](t *rapid.T, values ...T) T { return rapid.SampledFrom(values).Draw(t, "choice") }

func drawBinding(t *rapid.T, id int) *Binding {
	return &Binding{
		ID: kafkaid.ID{byte(id)}, ResourceType: pick[int8](t, topicType, topicType, 7), ResourceName: pick(t, resourceNames...),
		PatternType: pick[int8](t, literalPattern, prefixedPattern), Principal: pick(t, "User:a", "User:ab", "User:*", "Group:*"),
		Host: pick(t, "*", "10.0.0.1", "10.0.0.2"), Operation: pick[int8](t, read, write, allOperations), PermissionType: pick[int8](t, allow, allow, deny),
	}
}

// TestIndexAgainstList checks that an Index gives the same results as a plain list of ACLs, while
// random ACLs are added and removed. It copies the index after each change and checks all copies at
// the end, so a later change must not affect an earlier copy.
func TestIndexAgainstList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var x Index
		var list naiveAuthorizer
		var copies []Index
		var lists []naiveAuthorizer
		for id := range pick(t, 10, 40) {
			if len(list) > 0 && pick(t, false, false, true) {
				b := pick[*Binding](t, list...)
				x.Remove(b)
				list = slices.DeleteFunc(list, func(other *Binding) bool { return other == b })
			} else {
				b := drawBinding(t, id)
				want := slices.ContainsFunc(list, func(other *Binding) bool {
					same := *other
					same.ID = b.ID
					return same == *b
				})
				if x.Contains(b) != want {
					t.Fatalf("Contains(%+v) is not %v", b, want)
				}
				x.Add(b)
				list = append(list, b)
			}
			copies, lists = append(copies, x), append(lists, slices.Clone(list))
		}
		for _, b := range list {
			x.Remove(b)
		}
		if x != (Index{}) {
			t.Error("the index has nodes after all ACLs are removed")
		}
		for i := range copies {
			compareDecisions(t, &copies[i], lists[i])
			compareFilterResults(t, &copies[i], lists[i])
		}
	})
}

func compareDecisions(t *rapid.T, x *Index, list naiveAuthorizer) {
	a := newAccessRequest(pick(t, "User:a", "User:ab", "User:abc"), pick[kmsg.ACLOperation](t, read, write, kmsg.ACLOperationDescribe))
	a.ResourceType = pick(t, kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeUser)
	wantAny := false
	for _, base := range append([]string{""}, resourceNames...) {
		for _, name := range []string{base, base + "z"} {
			want := list.authorize(a, name)
			if got := x.Authorize(a, name); got != want {
				t.Fatalf("Authorize(%+v, %q) is %d, want %d", a, name, got, want)
			}
			wantAny = wantAny || want == Allowed
		}
	}
	// Like Kafka, the authorizer first asks for a name that only the wildcard covers.
	if got := x.Authorize(a, UnusedName) == Allowed || x.AllowsAnyResource(a); got != wantAny {
		t.Fatalf("AllowsAnyResource(%+v) is %v", a, got)
	}
}

func compareFilterResults(t *rapid.T, x *Index, list naiveAuthorizer) {
	all := &Filter{ResourceType: anyValue, ResourcePatternType: anyValue, Operation: anyValue, PermissionType: anyValue}
	some := &Filter{
		ResourceType: pick[kmsg.ACLResourceType](t, anyValue, topicType), ResourceName: pick[*string](t, nil, new(pick(t, resourceNames...))),
		ResourcePatternType: pick[kmsg.ACLResourcePatternType](t, anyValue, matchPattern, literalPattern, prefixedPattern),
		Principal:           pick[*string](t, nil, new("User:a"), new("User:*")), Host: pick[*string](t, nil, new("*")),
		Operation: pick[kmsg.ACLOperation](t, anyValue, read, allOperations), PermissionType: pick[kmsg.ACLPermissionType](t, anyValue, allow),
	}
	for _, f := range []*Filter{all, some} {
		got := naiveAuthorizer(slices.SortedFunc(x.MatchingBindings(f), func(a, b *Binding) int { return bytes.Compare(a.ID[:], b.ID[:]) }))
		if want := list.filter(f); !slices.Equal(want, got) {
			t.Fatalf("MatchingBindings(%+v) (-want +got)\n%s", f, cmp.Diff(want, got))
		}
	}
}
