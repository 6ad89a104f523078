package kafkatools

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

var tokenOptions = []optionSpec{
	bootstrapServer,
	{name: "command-config", arity: argument, help: "Required: a properties file with the client's TLS and SASL settings."},
	{name: "create", help: "Create a token."},
	{name: "renew", help: "Extend the validity of a token."},
	{name: "expire", help: "Shorten the validity of a token."},
	{name: "describe", help: "Show the tokens of --owner-principal, or all that the user may see."},
	{name: "owner-principal", arity: optional, help: "The owner of the token, such as User:alice."},
	{name: "renewer-principal", arity: optional, help: "With --create: a principal that may renew the token."},
	{name: "max-life-time-period", arity: argument, kind: long, help: "With --create: milliseconds, or -1 for the broker's default."},
	{name: "renew-time-period", arity: argument, kind: long, help: "With --renew: milliseconds from now, or -1 for the broker's default."},
	{name: "expiry-time-period", arity: argument, kind: long, help: "With --expire: milliseconds from now, or -1 for at once."},
	{name: "hmac", arity: argument, help: "With --renew and --expire: the HMAC of the token."},
}

// tokenActions maps each action of kafka-delegation-tokens to its handler, its required options and
// its forbidden options.
var tokenActions = map[string]struct {
	run                func(*delegationTokenTool, context.Context) error
	required, excluded []string
}{
	"create": {(*delegationTokenTool).create, []string{"max-life-time-period"}, []string{"hmac", "renew-time-period", "expiry-time-period"}},
	"renew": {
		(*delegationTokenTool).renew,
		[]string{"hmac", "renew-time-period"},
		[]string{"renewer-principal", "max-life-time-period", "expiry-time-period", "owner-principal"},
	},
	"expire":   {(*delegationTokenTool).expire, []string{"hmac", "expiry-time-period"}, []string{"max-life-time-period", "renew-time-period", "owner-principal"}},
	"describe": {(*delegationTokenTool).describe, nil, []string{"renew-time-period", "max-life-time-period", "hmac", "expiry-time-period"}},
}

// delegationTokenTool holds the state of one run of kafka-delegation-tokens.
type delegationTokenTool struct {
	e    *Env
	o    *parsedOptions
	cl   *client.Client
	hmac []byte
}

// runKafkaDelegationTokens implements kafka-delegation-tokens.
func runKafkaDelegationTokens(ctx context.Context, e *Env, args []string) error {
	o, err := e.parseArgs(tokenOptions, args, "This tool helps to create, renew, expire, or describe delegation tokens.")
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	var actions []string
	for name := range tokenActions {
		if o.has(name) {
			actions = append(actions, name)
		}
	}
	if len(actions) != 1 {
		return e.exitWithUsage(tokenOptions, "Command must include exactly one action: --create, --renew, --expire or --describe")
	}
	action := actions[0]
	if err := e.checkRequiredOptions(o, append([]string{"bootstrap-server", "command-config"}, tokenActions[action].required...)...); err != nil {
		return err
	}
	if err := e.checkExclusiveOptions(o, action, tokenActions[action].excluded...); err != nil {
		return err
	}
	return e.exitWithExceptionMessage((&delegationTokenTool{e: e, o: o}).run(ctx, action))
}

func (t *delegationTokenTool) run(ctx context.Context, action string) error {
	err := t.o.validateValues("command-config", "bootstrap-server", "hmac", "max-life-time-period", "renew-time-period", "expiry-time-period")
	if err != nil {
		return err
	}
	if err := t.o.validatePrincipals("renewer-principal", "owner-principal"); err != nil {
		return err
	}
	if t.hmac, err = decodeBase64(t.o.stringValue("hmac")); err != nil {
		return fmt.Errorf("--hmac: %w", err)
	}
	if t.cl, err = t.e.connectAdmin(ctx, t.o, action+"DelegationToken"); err != nil {
		return err
	}
	defer t.cl.Close()
	return wrapInExecutionException(tokenActions[action].run(t, ctx))
}

// decodeBase64 decodes base64 text. Like Java's decoder, it accepts text with or without padding.
func decodeBase64(s string) ([]byte, error) {
	return base64.RawStdEncoding.DecodeString(strings.TrimRight(s, "="))
}

// tokenRow is the format of a row in the table of tokens.
const tokenRow = "\n%-15s %-30s %-15s %-15s %-25s %-15s %-15s %-15s\n"

func (t *delegationTokenTool) printTableHeader() {
	fmt.Fprintf(t.e.Out, tokenRow, "TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE")
}

func formatTokenDate(millis int64) string { return time.UnixMilli(millis).Format("2006-01-02T15:04") }

func (t *delegationTokenTool) create(ctx context.Context) error {
	req := &kmsg.CreateDelegationTokenRequest{MaxLifetimeMillis: t.o.intValue("max-life-time-period", -1)}
	renewers := t.o.trimmedValues("renewer-principal")
	for _, renewer := range renewers {
		kind, name, _ := strings.Cut(renewer, ":")
		req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{PrincipalType: kind, PrincipalName: name})
	}
	if kind, name, ok := strings.Cut(strings.TrimSpace(t.o.stringValue("owner-principal")), ":"); ok {
		req.OwnerPrincipalType, req.OwnerPrincipalName = &kind, &name
	}
	fmt.Fprintf(t.e.Out, "Calling create token operation with renewers :%s , max-life-time-period :%d\n", formatJavaList(renewers), req.MaxLifetimeMillis)
	r, err := client.SendRequest[*kmsg.CreateDelegationTokenResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	if err := client.ErrorFromCode(r.ErrorCode, nil); err != nil {
		return err
	}
	fmt.Fprintf(t.e.Out, "Created delegation token with tokenId : %s\n", r.TokenID)
	t.printTableHeader()
	fmt.Fprintf(t.e.Out, tokenRow, r.TokenID, base64.StdEncoding.EncodeToString(r.HMAC), r.PrincipalType+":"+r.PrincipalName,
		r.TokenRequesterPrincipalType+":"+r.TokenRequesterPrincipalName, formatJavaList(renewers),
		formatTokenDate(r.IssueTimestamp), formatTokenDate(r.ExpiryTimestamp), formatTokenDate(r.MaxTimestamp))
	return nil
}

func (t *delegationTokenTool) renew(ctx context.Context) error {
	req := &kmsg.RenewDelegationTokenRequest{HMAC: t.hmac, RenewTimeMillis: t.o.intValue("renew-time-period", -1)}
	fmt.Fprintf(t.e.Out, "Calling renew token operation with hmac :%s , renew-time-period :%d\n", client.Hidden, req.RenewTimeMillis)
	resp, err := client.SendRequest[*kmsg.RenewDelegationTokenResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	return t.printNewExpiry("renew", resp.ErrorCode, resp.ExpiryTimestamp)
}

func (t *delegationTokenTool) expire(ctx context.Context) error {
	req := &kmsg.ExpireDelegationTokenRequest{HMAC: t.hmac, ExpiryPeriodMillis: t.o.intValue("expiry-time-period", -1)}
	fmt.Fprintf(t.e.Out, "Calling expire token operation with hmac :%s , expire-time-period :%d\n", client.Hidden, req.ExpiryPeriodMillis)
	resp, err := client.SendRequest[*kmsg.ExpireDelegationTokenResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	return t.printNewExpiry("expire", resp.ErrorCode, resp.ExpiryTimestamp)
}

func (t *delegationTokenTool) printNewExpiry(action string, errorCode int16, expiryMillis int64) error {
	if errorCode == 0 {
		fmt.Fprintf(t.e.Out, "Completed %s operation. New expiry date : %s", action, formatTokenDate(expiryMillis))
	}
	return client.ErrorFromCode(errorCode, nil)
}

func (t *delegationTokenTool) describe(ctx context.Context) error {
	req := kmsg.NewPtrDescribeDelegationTokenRequest()
	owners := t.o.trimmedValues("owner-principal")
	for _, owner := range owners {
		kind, name, _ := strings.Cut(owner, ":")
		req.Owners = append(req.Owners, kmsg.DescribeDelegationTokenRequestOwner{PrincipalType: kind, PrincipalName: name})
	}
	if len(owners) == 0 {
		fmt.Fprintln(t.e.Out, "Calling describe token operation for current user.")
	} else {
		fmt.Fprintln(t.e.Out, "Calling describe token operation for owners:", formatJavaList(owners))
	}
	resp, err := client.SendRequest[*kmsg.DescribeDelegationTokenResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	if err := client.ErrorFromCode(resp.ErrorCode, nil); err != nil {
		return err
	}
	fmt.Fprintf(t.e.Out, "Total number of tokens : %d", len(resp.TokenDetails))
	t.printTableHeader()
	for _, d := range resp.TokenDetails {
		var renewers []string
		for _, r := range d.Renewers {
			renewers = append(renewers, r.PrincipalType+":"+r.PrincipalName)
		}
		fmt.Fprintf(t.e.Out, tokenRow, d.TokenID, base64.StdEncoding.EncodeToString(d.HMAC), d.PrincipalType+":"+d.PrincipalName,
			d.TokenRequesterPrincipalType+":"+d.TokenRequesterPrincipalName, formatJavaList(renewers),
			formatTokenDate(d.IssueTimestamp), formatTokenDate(d.ExpiryTimestamp), formatTokenDate(d.MaxTimestamp))
	}
	return nil
}
