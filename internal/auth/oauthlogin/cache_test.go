package oauthlogin

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestCacheRenewsTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, requests, hangs := time.Now(), 0, false
		// A token is valid for 100 s, and begins with the number of its request.
		c := newTokenCache(func(ctx context.Context) (string, error) {
			if requests++; hangs {
				<-ctx.Done()
				return "", ctx.Err()
			}
			claims := fmt.Appendf(nil, `{"exp":%d}`, time.Now().Unix()+100)
			return fmt.Sprintf("%d.%s.", requests, base64.RawURLEncoding.EncodeToString(claims)), nil
		})
		for _, step := range []struct {
			name            string
			second          int
			hangs, rejected bool
			want            string // The expected token number, or empty for an error.
		}{
			{"the first login requests a token", 0, false, false, "1"},
			{"the token is reused", 79, false, false, "1"},
			{"the token is renewed before it expires", 80, false, false, "2"},
			{"a valid token outlasts a failed renewal", 178, true, false, "2"},
			{"an expired token is not used", 180, true, false, ""},
			{"a failed request is not repeated at once", 188, false, false, ""},
			{"a failed request is repeated later", 189, false, false, "5"},
			{"a rejected token is replaced", 190, false, true, "6"},
		} {
			time.Sleep(time.Duration(step.second)*time.Second - time.Since(began))
			if hangs = step.hangs; step.rejected {
				c.markTokenRejected()
			}
			token, err := c.getOrRenewToken(t.Context())
			if got, _, _ := strings.Cut(token, "."); got != step.want || (err != nil) != (step.want == "") {
				t.Errorf("%s: got the token %q and the error %v, want %q", step.name, got, err, step.want)
			}
		}
	})
}

func TestRequestOutlivesItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTokenCache(func(ctx context.Context) (string, error) {
			time.Sleep(3 * time.Second)
			return "token", ctx.Err()
		})
		for _, want := range []string{"", "token"} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			if got, err := c.getOrRenewToken(ctx); got != want {
				t.Errorf("got the token %q and the error %v, want %q", got, err, want)
			}
			cancel()
		}
	})
}
