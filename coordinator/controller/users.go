package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// alterSCRAMCredentials handles AlterUserScramCredentials (KIP-554). As in Kafka, a request may
// change only one credential of each user. Unlike Kafka, the controller removes the delegation tokens
// of a user whose credential is deleted or replaced, because they would keep the old access open.
func (s *Shard) alterSCRAMCredentials(req *kmsg.AlterUserSCRAMCredentialsRequest) ([]metadata.Record, *kmsg.AlterUserSCRAMCredentialsResponse) {
	var users []string
	records, refusals := map[string]metadata.Record{}, map[string]*APIError{}
	ended := map[string]bool{} // The users that lose a credential.
	add := func(user string, r metadata.Record, refusal *APIError) {
		switch {
		case records[user] == nil:
			users, records[user], refusals[user] = append(users, user), r, refusal
		case refusals[user] == nil:
			refusals[user] = newAPIError(kerr.DuplicateResource, "A user credential cannot be altered twice in the same request")
		}
	}
	for _, d := range req.Deletions {
		refusal := s.checkSCRAMUser(d.Name, d.Mechanism)
		if _, exists := s.credentials.Get(scramCredentialKey(d.Mechanism, d.Name)); refusal == nil && !exists {
			refusal = newAPIError(kerr.ResourceNotFound, "Attempt to delete a user credential that does not exist")
		}
		if refusal == nil && slices.Contains(s.cfg.NodeUsers, d.Name) {
			refusal = newAPIError(kerr.UnacceptableCredential, "The nodes log in to each other as this user; give them another user first")
		}
		ended[d.Name] = true
		add(d.Name, &metadata.RemoveUserScramCredentialRecord{Name: d.Name, Mechanism: d.Mechanism}, refusal)
	}
	for _, u := range req.Upsertions {
		var credential *metadata.UserScramCredentialRecord
		refusal := s.checkSCRAMUser(u.Name, u.Mechanism)
		switch {
		case refusal != nil:
		case u.Iterations < scram.MinIterations:
			refusal = newAPIError(kerr.UnacceptableCredential, "Too few iterations")
		case u.Iterations > scram.MaxIterations:
			refusal = newAPIError(kerr.UnacceptableCredential, "Too many iterations")
		case len(u.SaltedPassword) == 0:
			refusal = newAPIError(kerr.UnacceptableCredential, "Salted password must not be empty")
		default:
			credential = scram.Mechanism(u.Mechanism).CredentialFromSaltedPassword(u.Name, u.SaltedPassword, u.Salt, u.Iterations)
		}
		_, ended[u.Name] = s.credentials.Get(scramCredentialKey(u.Mechanism, u.Name))
		add(u.Name, credential, refusal)
	}
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	var recs []metadata.Record
	for _, user := range users {
		refusal := refusals[user]
		ended[user] = ended[user] && refusal == nil && len(users) <= maxRecords
		if len(users) > maxRecords {
			refusal = errTooManyRecords
		}
		if refusal == nil {
			recs = append(recs, records[user])
		}
		resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{
			User: user, ErrorCode: refusal.code(), ErrorMessage: refusal.messageOrNil(),
		})
	}
	return append(recs, s.removeTokensOfUsers(ended)...), resp
}

func (s *Shard) checkSCRAMUser(user string, mechanism int8) *APIError {
	switch {
	case !s.level.SupportsSCRAM():
		return newAPIError(kerr.UnsupportedVersion, "The current metadata.version does not support SCRAM")
	case user == "":
		return newAPIError(kerr.UnacceptableCredential, "Username must not be empty")
	case !scram.Mechanism(mechanism).IsValid():
		return newAPIError(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
	}
	return checkMetadataStringLengths(user)
}

func (s *Shard) appendBootstrapUserRecords(recs []metadata.Record) []metadata.Record {
	for _, credential := range s.cfg.FirstUsers {
		recs = append(recs, credential)
	}
	return recs
}
