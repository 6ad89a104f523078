package acl

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Index is a set of ACLs, organized for fast authorization checks. The zero value is empty. A copy
// is independent of the original, so any goroutine may read a copy while the owner changes the
// original.
type Index struct {
	// Both arrays are indexed by resource type. The keys of their trees are resource names.
	literal, prefixed [kmsg.ACLResourceTypeUser + 1]*radixTree[bindingsByPrincipal]
}

// bindingsByPrincipal holds the ACLs of one resource pattern.
type bindingsByPrincipal = *radixTree[[]parsedBinding]

// parsedBinding is an ACL with its host parsed.
type parsedBinding struct {
	*Binding
	addresses netip.Prefix
}

// parseHost converts the host field of an ACL to a range of IP addresses. The field may be one IP
// address or a CIDR range. As in Kafka, a host name such as "localhost" matches no address.
func parseHost(host string) netip.Prefix {
	addresses, err := netip.ParsePrefix(host)
	if err != nil {
		address, _ := netip.ParseAddr(host)
		addresses = netip.PrefixFrom(address, address.BitLen())
	}
	const mappingBits = 96 // The length of the prefix that maps IPv4 addresses to IPv6.
	if addresses.Masked().Addr().Is4In6() {
		return netip.PrefixFrom(addresses.Addr().Unmap(), addresses.Bits()-mappingBits)
	}
	return addresses
}

// Add adds an ACL to the index. The caller must not modify b afterwards.
func (x *Index) Add(b *Binding) {
	x.setBindings(b, append(slices.Clip(x.bindingsForPatternAndPrincipal(b)), parsedBinding{b, parseHost(b.Host)}))
}

// Remove removes an ACL that was added before.
func (x *Index) Remove(b *Binding) {
	x.setBindings(b, slices.DeleteFunc(slices.Clone(x.bindingsForPatternAndPrincipal(b)), func(r parsedBinding) bool { return r.ID == b.ID }))
}

// Contains reports whether the index has an ACL that equals b in all fields except the id.
func (x *Index) Contains(b *Binding) bool {
	return slices.ContainsFunc(x.bindingsForPatternAndPrincipal(b), func(r parsedBinding) bool {
		return r.Host == b.Host && r.Operation == b.Operation && r.PermissionType == b.PermissionType
	})
}

// treeForBinding returns the tree for the resource type and pattern type of b. ACLs with an unknown
// resource type go into a separate tree, and do not affect authorization.
func (x *Index) treeForBinding(b *Binding) **radixTree[bindingsByPrincipal] {
	kind := int(b.ResourceType)
	if kind < 0 || kind >= len(x.literal) {
		kind = int(kmsg.ACLResourceTypeUnknown)
	}
	if hasPrefixedPattern(b) {
		return &x.prefixed[kind]
	}
	return &x.literal[kind]
}

// bindingsForPatternAndPrincipal returns the ACLs that have the same resource pattern and principal
// as b.
func (x *Index) bindingsForPatternAndPrincipal(b *Binding) []parsedBinding {
	return (*x.treeForBinding(b)).get(b.ResourceName).get(b.Principal)
}

// setBindings replaces the ACLs that have the same resource pattern and principal as b.
func (x *Index) setBindings(b *Binding, rules []parsedBinding) {
	resources := x.treeForBinding(b)
	principals := (*resources).get(b.ResourceName).copyWith(b.Principal, rules, len(rules) > 0)
	*resources = (*resources).copyWith(b.ResourceName, principals, principals != nil)
}

// AccessRequest is what a client wants to do with a resource.
type AccessRequest struct {
	Principal    string     // Such as User:alice.
	Host         netip.Addr // Without a zone, and not an IPv4 address mapped to IPv6.
	Operation    kmsg.ACLOperation
	ResourceType kmsg.ACLResourceType
}

// Decision is the result of checking an AccessRequest against ACLs. If several ACLs apply, the
// highest value wins, so Denied overrides Allowed.
type Decision int8

// The decisions.
const (
	NoACLs     Decision = iota // The resource has no ACL, so allow.everyone.if.no.acl.found decides.
	NotAllowed                 // The resource has ACLs, but none applies to this request.
	Allowed
	Denied
)

// Authorize checks a request to access the named resource against the ACLs. It does not allocate. Its
// running time depends on the lengths of the names, not on the number of resources or principals.
func (x *Index) Authorize(a *AccessRequest, name string) Decision {
	literal := x.literal[a.ResourceType]
	d := max(a.evaluateACLs(literal.get(name)), a.evaluateACLs(literal.get(wildcard)))
	for t, rest := x.prefixed[a.ResourceType], name; t != nil; t, rest = t.findChildForKey(rest) {
		d = max(d, a.evaluateACLs(t.value))
	}
	return d
}

func (a *AccessRequest) evaluateACLs(rules bindingsByPrincipal) Decision {
	if rules == nil {
		return NoACLs
	}
	d := NotAllowed
	for _, principal := range [...]string{a.Principal, anyPrincipal} {
		for _, r := range rules.get(principal) {
			if !coversOperation(r.Binding, a.Operation) || r.Host != wildcard && !r.addresses.Contains(a.Host) {
				continue
			}
			if !hasAllowPermission(r.Binding) {
				return Denied
			}
			d = Allowed
		}
	}
	return d
}

// UnusedName is a resource name that no topic can have. Authorization checks use it to represent a
// topic that no ACL names explicitly.
const UnusedName = "\x00"

// AllowsAnyResource reports whether the ACLs allow the requested operation on at least one resource
// (KIP-679). It may visit every resource pattern of the requested resource type.
func (x *Index) AllowsAnyResource(a *AccessRequest) bool {
	allows := func(resources *radixTree[bindingsByPrincipal], suffix string) bool {
		for rules := range resources.values {
			if a.evaluateACLs(rules) == Allowed && x.Authorize(a, rules.valueOfSmallestKey()[0].ResourceName+suffix) == Allowed {
				return true
			}
		}
		return false
	}
	return allows(x.prefixed[a.ResourceType], UnusedName) || allows(x.literal[a.ResourceType], "")
}

// MatchingBindings lists the ACLs that match a filter, grouped by resource pattern.
func (x *Index) MatchingBindings(f *Filter) iter.Seq[*Binding] {
	return func(yield func(*Binding) bool) {
		for _, resources := range slices.Concat(x.literal[:], x.prefixed[:]) {
			candidates := resources.values
			if f.ResourceName != nil && f.ResourcePatternType != kmsg.ACLResourcePatternTypeMatch {
				candidates = slices.Values([]bindingsByPrincipal{resources.get(*f.ResourceName)})
			}
			for principals := range candidates {
				for rules := range principals.values {
					for _, r := range rules {
						if f.Matches(r.Binding) && !yield(r.Binding) {
							return
						}
					}
				}
			}
		}
	}
}
