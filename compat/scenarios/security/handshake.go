package security

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var handshakeScenarios = []scenario.Scenario{
	{ID: "security.sasl.api-versions-first", Says: "ApiVersions is served before the login, also after a request in a version that is too new.", Refs: []string{"case S05"}, Run: testAPIVersionsBeforeLogin},
	{ID: "security.sasl.request-before-handshake", Says: "Metadata or SaslAuthenticate before SaslHandshake closes the connection.", Refs: []string{"case S17"}, Run: testRejectsRequestBeforeHandshake},
	{ID: "security.sasl.request-during-login", Says: "After SaslHandshake, a request other than SaslAuthenticate gets ILLEGAL_SASL_STATE and closes the connection.", Run: testRejectsRequestDuringLogin},
	{ID: "security.sasl.unknown-mechanism", Says: "An unknown mechanism gets UNSUPPORTED_SASL_MECHANISM with the enabled mechanisms, and closes the connection.", Run: testRejectsUnknownSASLMechanism},
	{ID: "security.sasl.second-handshake", Says: "A second SaslHandshake during the login gets ILLEGAL_SASL_STATE and closes the connection.", Run: testRejectsSecondSASLHandshake},
	{ID: "security.sasl.message-after-login", Says: "SaslAuthenticate after the login gets ILLEGAL_SASL_STATE, and the connection stays open.", Run: testSASLAuthenticateAfterLogin},
	{ID: "security.sasl.raw-frames", Says: "After SaslHandshake v0, SASL messages have no Kafka header, and a failed login closes the connection without a response.", Refs: []string{"KIP-43", "case O05"}, Run: testSASLHandshakeV0Login},
	{ID: "security.sasl.oversize", Says: "Before the login, the announcement of a request of 16 MiB closes the connection.", Since: "3.3", Refs: []string{"CVE-2022-34917"}, Run: testOversizedRequestBeforeLogin},
}

func requireAPIVersionsSucceeds(t *scenario.T, c *scenario.Conn) {
	t.RequireNoErrorCode("ApiVersions", scenario.RoundTripOnConn[*kmsg.ApiVersionsResponse](t, c, 0, kmsg.NewPtrApiVersionsRequest()).ErrorCode)
}

func testAPIVersionsBeforeLogin(t *scenario.T) {
	c := t.DialWithoutLogin(clientID)
	sent := t.SendRequest(c, 127, kmsg.NewPtrApiVersionsRequest())
	sent.Request.SetVersion(0) // The error response has version 0.
	t.RequireErrorCode("ApiVersions v127", scenario.ReceiveResponse[*kmsg.ApiVersionsResponse](t, c, sent).ErrorCode, kerr.UnsupportedVersion)
	requireAPIVersionsSucceeds(t, c)
	requireErrorIs(t, "login", tryLogIn(t, c, t.AdminLogin()), nil)
	requireMetadataResponse(t, c)
}

func testRejectsRequestBeforeHandshake(t *scenario.T) {
	requireMetadataRequestClosesConn(t, t.DialWithoutLogin(clientID))
	c := t.DialWithoutLogin(clientID)
	t.SendRequest(c, 0, kmsg.NewPtrSASLAuthenticateRequest())
	t.RequireConnClosed(c)
}

func testRejectsRequestDuringLogin(t *scenario.T) {
	c := dialAndHandshake(t, t.AdminLogin().Mechanism)
	resp, err := c.RoundTrip(kmsg.NewPtrListGroupsRequest())
	if errors.Is(err, scenario.ErrClosed) {
		t.ReportKnownDeviation("request-during-login", "the connection is closed without a response")
		return
	}
	requireErrorIs(t, "ListGroups", err, nil)
	t.RequireErrorCode("ListGroups", resp.(*kmsg.ListGroupsResponse).ErrorCode, kerr.IllegalSaslState)
	t.RequireConnClosed(c)
}

func testRejectsUnknownSASLMechanism(t *scenario.T) {
	enabled := t.AdminLogin().Mechanism
	for _, mechanism := range []string{"NO-SUCH-MECHANISM", strings.ToLower(enabled)} {
		c := t.DialWithoutLogin(clientID)
		resp := sendSASLHandshake(t, c, mechanism)
		t.RequireErrorCode(mechanism, resp.ErrorCode, kerr.UnsupportedSaslMechanism)
		scenario.RequireEqual(t, "the response lists "+enabled, slices.Contains(resp.SupportedMechanisms, enabled), true)
		t.RequireConnClosed(c)
	}
}

func testRejectsSecondSASLHandshake(t *scenario.T) {
	mechanism := t.AdminLogin().Mechanism
	c := dialAndHandshake(t, mechanism)
	t.RequireErrorCode("the second handshake", sendSASLHandshake(t, c, mechanism).ErrorCode, kerr.IllegalSaslState)
	t.RequireConnClosed(c)
}

func testSASLAuthenticateAfterLogin(t *scenario.T) {
	t.RequireErrorCode("SaslAuthenticate", sendSASLAuthenticate(t, t.Conn(), []byte("again")).ErrorCode, kerr.IllegalSaslState)
	requireMetadataResponse(t, t.Conn())
}

func testSASLHandshakeV0Login(t *scenario.T) {
	t.NewestAPIVersion(kmsg.SASLHandshake, 0) // Skips the scenario if the broker does not support version 0.
	for _, l := range []scenario.Login{t.AdminLogin(), newUser(t).Login} {
		t.SetFailurePrefix(l.Mechanism)
		c := t.DialWithoutLogin(clientID)
		requireErrorIs(t, "login", c.LogInWithHandshakeV0(t.Context(), l), nil)
		requireMetadataResponse(t, c)
		requireErrorIs(t, "a wrong password", t.DialWithoutLogin(clientID).LogInWithHandshakeV0(t.Context(), copyWithRandomPassword(l)), scenario.ErrClosed)
	}
}

func testOversizedRequestBeforeLogin(t *scenario.T) {
	c := t.DialWithoutLogin(clientID)
	requireErrorIs(t, "send", c.SendRaw(binary.BigEndian.AppendUint32(nil, 16<<20)), nil)
	t.RequireConnClosed(c)
}
