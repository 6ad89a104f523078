// Package security contains the scenarios for TLS, SASL, SCRAM users, ACLs, delegation tokens and
// quotas. A scenario is skipped if the listener or the broker lacks the feature that it tests.
//
// The scenario's own connection belongs to a super user. Each scenario creates its own users, ACLs
// and quotas, and removes them at its end. OAUTHBEARER and client certificates are not tested here,
// because they need the broker's identity provider and the key of its certificate authority.
package security
