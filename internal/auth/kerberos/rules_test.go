package kerberos

import (
	"fmt"
	"strings"
	"testing"
)

func TestRules(t *testing.T) {
	for name, tc := range map[string]struct{ rules, principal, want string }{
		"the default":                      {"DEFAULT", "ann@A", "user ann"},
		"the default drops the host":       {"DEFAULT", "kafka/host@A", "user kafka"},
		"the default is for one realm":     {"DEFAULT", "ann@B", "no rule"},
		"another realm":                    {`RULE:[1:$1@$0](.*@B)s/@.*//,DEFAULT`, "Ann@B", "user Ann"},
		"a filter matches the whole text":  {`RULE:[1:$1@$0](.*@B)s/@.*//`, "ann@BB", "no rule"},
		"the number of parts must be same": {`RULE:[1:$1],RULE:[2:$2-$1]/U`, "kafka/host@B", "user HOST-KAFKA"},
		"lower case after a replacement":   {`RULE:[1:$1]s/(A)/$1$1/g/L`, "ABA@A", "user aabaa"},
		"a dotted I is not the letter i":   {`RULE:[1:$1]/L`, "adm\u0130n@A", "user admi\u0307n"},
		"only the first match":             {`RULE:[1:$1]s/a/x/`, "aba@A", "user xba"},
		"Java replaces the empty rest":     {`RULE:[1:$1]s/.*/guest/g`, "ann@A", "user guestguest"},
		"the realm stays in the name":      {`RULE:[1:$1@$0],DEFAULT`, "ann@A", "not a simple name"},
		"nothing is left":                  {`RULE:[1:$1]s/.*//`, "ann@A", "not a simple name"},
		"a name is not a format":           {`RULE:[2:$1]`, "$2/admin@A", "user $2"},
		"a realm inside the name":          {`RULE:[1:$1@$0](.*@A.*)s/@.*//`, "admin@A@B", "is not NAME@REALM"},
		"three parts":                      {"DEFAULT", "a/b/c@A", "is not NAME@REALM"},
		"no rules":                         {"", "ann@A", "no rule"},
		"a misspelled rule":                {"RULE:[1:$1]x", "ann@A", "is not DEFAULT"},
		"a part that the name lacks":       {"RULE:[1:$2]", "ann@A", "$2 is not"},
		"a group that the pattern lacks":   {"RULE:[1:$1]s/a/$1/", "ann@A", "refers to a group"},
	} {
		at, user := strings.LastIndex(tc.principal, "@"), ""
		rules, err := ParseRules(strings.FieldsFunc(tc.rules, func(r rune) bool { return r == ',' }), "A")
		if err == nil {
			user, err = rules.UserName(Principal{strings.Split(tc.principal[:at], "/"), tc.principal[at+1:]})
		}
		if got := fmt.Sprint(err); err == nil && "user "+user != tc.want || err != nil && !strings.Contains(got, tc.want) {
			t.Errorf("%s: user %q, error %v, want %q", name, user, err, tc.want)
		}
	}
}
