package controller

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller/acl"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// lastACLOperation is TWO_PHASE_COMMIT (KIP-939), for which kmsg has no name.
const lastACLOperation kmsg.ACLOperation = 15

// createACLs handles CreateAcls. Creating an ACL that exists succeeds and changes nothing.
func (s *Shard) createACLs(st *handlerContext, req *kmsg.CreateACLsRequest) ([]metadata.Record, *kmsg.CreateACLsResponse) {
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	if slices.ContainsFunc(req.Creations, hasFilterValue) { // Kafka fails the whole request, and has no error code for it.
		resp.Results = slices.Repeat([]kmsg.CreateACLsResponseResult{{ErrorCode: kerr.UnknownServerError.Code}}, len(req.Creations))
		return nil, resp
	}
	var recs []metadata.Record
	added := map[acl.Binding]bool{}
	for _, c := range req.Creations {
		b := acl.Binding{
			ResourceType: int8(c.ResourceType), ResourceName: c.ResourceName, PatternType: int8(c.ResourcePatternType),
			Principal: c.Principal, Host: c.Host, Operation: int8(c.Operation), PermissionType: int8(c.PermissionType),
		}
		refusal := cmp.Or(checkNewACL(c), s.checkACLHost(c.Host))
		if refusal == nil && !added[b] && !s.aclIndex.Contains(&b) {
			added[b] = true
			b.ID = newUUID(st.Rand)
			recs = append(recs, &b)
		}
		resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{ErrorCode: refusal.code(), ErrorMessage: refusal.messageOrNil()})
	}
	if len(recs) > maxRecords {
		for i := range resp.Results {
			resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = errTooManyRecords.code(), errTooManyRecords.messageOrNil()
		}
		return nil, resp
	}
	return recs, resp
}

// hasFilterValue reports whether a new ACL has ANY or MATCH in a field. These values are valid only in filters.
func hasFilterValue(c kmsg.CreateACLsRequestCreation) bool {
	return c.ResourceType == kmsg.ACLResourceTypeAny || c.Operation == kmsg.ACLOperationAny ||
		c.PermissionType == kmsg.ACLPermissionTypeAny ||
		c.ResourcePatternType == kmsg.ACLResourcePatternTypeAny || c.ResourcePatternType == kmsg.ACLResourcePatternTypeMatch
}

func checkNewACL(c kmsg.CreateACLsRequestCreation) *APIError {
	switch {
	case c.ResourceType == kmsg.ACLResourceTypeCluster && c.ResourceName != acl.ClusterName:
		return newAPIError(kerr.InvalidRequest, "The only valid name for the CLUSTER resource is %s", acl.ClusterName)
	case c.ResourceName == "":
		return newAPIError(kerr.InvalidRequest, "Invalid empty resource name")
	case c.ResourceType <= kmsg.ACLResourceTypeAny || c.ResourceType > kmsg.ACLResourceTypeUser:
		return newAPIError(kerr.InvalidRequest, "Invalid resourceType %v", c.ResourceType)
	case c.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral && c.ResourcePatternType != kmsg.ACLResourcePatternTypePrefixed:
		return newAPIError(kerr.InvalidRequest, "Invalid patternType %v", c.ResourcePatternType)
	case c.Operation <= kmsg.ACLOperationAny || c.Operation > lastACLOperation:
		return newAPIError(kerr.InvalidRequest, "Invalid operation %v", c.Operation)
	case c.PermissionType != kmsg.ACLPermissionTypeAllow && c.PermissionType != kmsg.ACLPermissionTypeDeny:
		return newAPIError(kerr.InvalidRequest, "Invalid permissionType %v", c.PermissionType)
	case !strings.Contains(c.Principal, ":"):
		return newAPIError(kerr.InvalidRequest,
			"Could not parse principal from `%s` (no colon is present separating the principal type from the principal name)", c.Principal)
	}
	return checkMetadataStringLengths(c.ResourceName, c.Principal, c.Host)
}

// checkACLHost validates the host of a new ACL. A CIDR address range requires metadata.version
// 4.4-IV1 or later, because older nodes do not support ranges and would ignore the ACL.
func (s *Shard) checkACLHost(host string) *APIError {
	switch {
	case host == "":
		return newAPIError(kerr.InvalidRequest, "Host pattern cannot be null or empty")
	case !strings.Contains(host, "/"):
		return nil
	case s.level < metadata.Level44IV1:
		return newAPIError(kerr.UnsupportedVersion, "CIDR-based ACL host patterns require metadata version %v or higher.", metadata.Level44IV1)
	}
	if _, err := netip.ParsePrefix(host); err != nil {
		return newAPIError(kerr.InvalidRequest, "Invalid CIDR notation '%.100s': expected a range such as 10.0.0.0/8 or 2001:db8::/32", host)
	}
	return nil
}

// checkMetadataStringLengths rejects strings longer than 32767 bytes, because Apache Kafka cannot read them
// from a metadata record.
func checkMetadataStringLengths(texts ...string) *APIError {
	for _, text := range texts {
		if len(text) > math.MaxInt16 {
			return newAPIError(kerr.InvalidRequest, "A name has %d bytes; the maximum is %d.", len(text), math.MaxInt16)
		}
	}
	return nil
}

// deleteACLs handles DeleteAcls. If an ACL matches several filters, the response lists it under each
// of these filters.
func (s *Shard) deleteACLs(req *kmsg.DeleteACLsRequest) ([]metadata.Record, *kmsg.DeleteACLsResponse) {
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
	var recs []metadata.Record
	removed, matches := map[kafkaid.ID]bool{}, 0
	for i := range req.Filters {
		filter, result := (*acl.Filter)(&req.Filters[i]), &resp.Results[i]
		if refusal := checkACLFilter(filter); refusal != nil {
			result.ErrorCode, result.ErrorMessage = refusal.code(), refusal.messageOrNil()
			continue
		}
		for b := range s.aclIndex.MatchingBindings(filter) {
			if !removed[b.ID] {
				removed[b.ID] = true
				recs = append(recs, &metadata.RemoveAccessControlEntryRecord{ID: b.ID})
			}
			// The limit on matches keeps the response small when many filters match the same ACLs.
			if matches++; len(recs) > maxRecords || matches > 10*maxRecords {
				refusal := newAPIError(kerr.InvalidRequest, "Cannot remove more than %d acls in a single delete operation.", maxRecords)
				resp.Results = slices.Repeat([]kmsg.DeleteACLsResponseResult{{ErrorCode: refusal.code(), ErrorMessage: refusal.messageOrNil()}}, len(req.Filters))
				return nil, resp
			}
			result.MatchingACLs = append(result.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: kmsg.ACLResourceType(b.ResourceType), ResourceName: b.ResourceName,
				ResourcePatternType: kmsg.ACLResourcePatternType(b.PatternType), Principal: b.Principal, Host: b.Host,
				Operation: kmsg.ACLOperation(b.Operation), PermissionType: kmsg.ACLPermissionType(b.PermissionType),
			})
		}
	}
	return recs, resp
}

func checkACLFilter(f *acl.Filter) *APIError {
	switch {
	case f.ResourceType < kmsg.ACLResourceTypeAny || f.ResourceType > kmsg.ACLResourceTypeUser,
		f.ResourcePatternType < kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType > kmsg.ACLResourcePatternTypePrefixed:
		return newAPIError(kerr.InvalidRequest, "Unknown patternFilter.")
	case f.Operation < kmsg.ACLOperationAny || f.Operation > lastACLOperation,
		f.PermissionType < kmsg.ACLPermissionTypeAny || f.PermissionType > kmsg.ACLPermissionTypeAllow:
		return newAPIError(kerr.InvalidRequest, "Unknown entryFilter.")
	}
	return nil
}

// removeACL removes the ACL with the given id, if it exists.
func (s *clusterState) removeACL(id kafkaid.ID) {
	if old, ok := s.acls.Delete(string(id[:])); ok {
		s.aclIndex.Remove(old)
	}
}
