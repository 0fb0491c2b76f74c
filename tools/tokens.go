package tools

import (
	"cmp"
	"context"
	"encoding/base64"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

const tokensHelp = `Usage: kafka-delegation-tokens --bootstrap-server HOST:PORT
           --command-config FILE ACTION [options]

Actions:
  --create                       create a token
  --renew                        extend the life of a token
  --expire                       shorten or end the life of a token
  --describe                     print tokens

Options; periods are in milliseconds:
  --owner-principal NAME...      with --create, --describe: such as User:alice
  --renewer-principal NAME...    with --create: who else may renew the token
  --max-life-time-period LONG    with --create; -1: the broker's maximum
  --renew-time-period LONG       with --renew; -1: the broker's default
  --expiry-time-period LONG      with --expire; -1: at once
  --hmac HMAC                    with --renew, --expire: the token
` + commonHelp

const tokenRow = "\n%-15s %-30s %-15s %-15s %-25s %-15s %-15s %-15s\n"

func runTokens(ctx context.Context, c *command) error {
	action := strings.Join(c.among("create renew expire describe"), " ")
	a, ok := map[string]struct {
		required, optional string
		wait               time.Duration
		run                func(context.Context, *command) error
	}{
		"create": {
			"max-life-time-period", "owner-principal renewer-principal", kclient.ChangeTimeout,
			createToken,
		},
		"renew":    {"hmac renew-time-period", "", kclient.ChangeTimeout, changeExpiry},
		"expire":   {"hmac expiry-time-period", "", kclient.ChangeTimeout, changeExpiry},
		"describe": {"", "owner-principal", kclient.QueryTimeout, describeTokens},
	}[action]
	if !ok {
		return usagef(
			"Command must include exactly one action: --create, --renew, --expire or --describe")
	}
	err := cmp.Or(c.require("command-config "+a.required),
		c.allowOnly(action, a.required+" "+a.optional),
		c.checkPrincipals("owner-principal renewer-principal"), c.connect(a.wait))
	if err != nil {
		return err
	}
	return a.run(ctx, c)
}

func javaList(elements []string) string { return "[" + strings.Join(elements, ", ") + "]" }

func tokenDate(millis int64) string { return time.UnixMilli(millis).Format("2006-01-02T15:04") }

func (c *command) printTokenTitles() {
	c.printf(tokenRow, "TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE",
		"EXPIRYDATE", "MAXDATE")
}

func createToken(ctx context.Context, c *command) error {
	req := kmsg.CreateDelegationTokenRequest{MaxLifetimeMillis: c.number("max-life-time-period", 0)}
	renewers := c.trimmed("renewer-principal")
	for _, renewer := range renewers {
		var r kmsg.CreateDelegationTokenRequestRenewer
		r.PrincipalType, r.PrincipalName, _ = strings.Cut(renewer, ":")
		req.Renewers = append(req.Renewers, r)
	}
	if owners := c.trimmed("owner-principal"); len(owners) > 0 {
		kind, name, _ := strings.Cut(owners[0], ":")
		req.OwnerPrincipalType = &kind
		req.OwnerPrincipalName = &name
	}
	c.printf("Calling create token operation with renewers :%s , max-life-time-period :%d\n",
		javaList(renewers), req.MaxLifetimeMillis)
	t, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	if err := kclient.CodeError(t.ErrorCode, nil); err != nil {
		return err
	}
	c.printf("Created delegation token with tokenId : %s\n", t.TokenID)
	c.printTokenTitles()
	c.printf(tokenRow, t.TokenID, base64.StdEncoding.EncodeToString(t.HMAC),
		t.PrincipalType+":"+t.PrincipalName,
		t.TokenRequesterPrincipalType+":"+t.TokenRequesterPrincipalName, javaList(renewers),
		tokenDate(t.IssueTimestamp), tokenDate(t.ExpiryTimestamp), tokenDate(t.MaxTimestamp))
	return nil
}

func changeExpiry(ctx context.Context, c *command) error {
	hmac, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(c.value("hmac"), "="))
	if err != nil {
		return usagef("--hmac is not in base64")
	}
	action := "renew"
	period := c.number("renew-time-period", 0)
	var req kmsg.Request = &kmsg.RenewDelegationTokenRequest{HMAC: hmac, RenewTimeMillis: period}
	if c.has("expire") {
		action = "expire"
		period = c.number("expiry-time-period", 0)
		req = &kmsg.ExpireDelegationTokenRequest{HMAC: hmac, ExpiryPeriodMillis: period}
	}
	c.printf("Calling %s token operation with hmac :%s , %[1]s-time-period :%[3]d\n",
		action, c.value("hmac"), period)
	resp, err := c.Request(ctx, req)
	var expiry int64
	switch r := resp.(type) {
	case *kmsg.RenewDelegationTokenResponse:
		expiry = r.ExpiryTimestamp
		err = kclient.CodeError(r.ErrorCode, nil)
	case *kmsg.ExpireDelegationTokenResponse:
		expiry = r.ExpiryTimestamp
		err = kclient.CodeError(r.ErrorCode, nil)
	}
	if err == nil {
		c.printf("Completed %s operation. New expiry date : %s\n", action, tokenDate(expiry))
	}
	return err
}

func describeTokens(ctx context.Context, c *command) error {
	var req kmsg.DescribeDelegationTokenRequest
	owners := c.trimmed("owner-principal")
	whose := "current user."
	for _, owner := range owners {
		var o kmsg.DescribeDelegationTokenRequestOwner
		o.PrincipalType, o.PrincipalName, _ = strings.Cut(owner, ":")
		req.Owners = append(req.Owners, o)
		whose = "owners: " + javaList(owners)
	}
	c.printf("Calling describe token operation for %s\n", whose)
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	if err := kclient.CodeError(resp.ErrorCode, nil); err != nil {
		return err
	}
	c.printf("Total number of tokens : %d", len(resp.TokenDetails))
	c.printTokenTitles()
	for _, t := range resp.TokenDetails {
		var renewers []string
		for _, r := range t.Renewers {
			renewers = append(renewers, r.PrincipalType+":"+r.PrincipalName)
		}
		c.printf(tokenRow, t.TokenID, base64.StdEncoding.EncodeToString(t.HMAC),
			t.PrincipalType+":"+t.PrincipalName,
			t.TokenRequesterPrincipalType+":"+t.TokenRequesterPrincipalName, javaList(renewers),
			tokenDate(t.IssueTimestamp), tokenDate(t.ExpiryTimestamp), tokenDate(t.MaxTimestamp))
	}
	return nil
}
