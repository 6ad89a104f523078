package certs

import (
	"testing"
)

func TestMappingRules(t *testing.T) {
	const subject = "CN=Duke,OU=a/b"
	for name, tc := range map[string]struct{ rules, want string }{
		"the default":                         {"DEFAULT", subject},
		"lower case":                          {"RULE:^CN=(.*?),OU=(.*)$/$1@$2/L", "duke@a/b"},
		"the first matching rule counts":      {" RULE:^O=.*$/x/ ,\n RULE:^CN=(\\w{1,9}),.*$/$1/U,,DEFAULT", "DUKE"},
		"a rule must match the whole name":    {"RULE:CN=Duke|x/admin/,DEFAULT", subject},
		"escaped characters":                  {`RULE:^CN=(.*),OU=a\/b$/\$1\/$1/`, "$1/Duke"},
		"text follows a group":                {"RULE:^CN=(.*),.*$/$1_a$12/", "Duke_aDuke2"},
		"a missing group is text":             {"RULE:^CN=(.*),.*$/$1$2/", "Duke$2"},
		"a dotted I is not the letter i":      {"RULE:^.*$/adm\u0130n/L", "admi\u0307n"},
		"a named group":                       {"RULE:^CN=(?<cn>.*),.*$/${cn}/", "Duke"},
		"a lazy pattern replaces only a part": {"RULE:CN=(.*?)/$1/", "Duke,OU=a/b"},
		"Java also replaces the empty rest":   {"RULE:.*/guest/", "guestguest"},
		"no rule matches":                     {"RULE:^O=.*$/x/", ""},
		"there is no rule":                    {"", ""},
	} {
		rules, err := ParsePrincipalMappingRules(tc.rules)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if got, err := rules.UserName(subject); got != tc.want || (err != nil) != (tc.want == "") {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, tc.want)
		}
	}
}

func TestInvalidMappingRules(t *testing.T) {
	for _, text := range []string{"default", "DEFAULT/L", "DEFAULT,x", "RULE:a/b", "RULE:a/b/LU", "RULE:a)(b/c/", "RULE:(?!admin).*/b/", `RULE:(a)\1/b/`} {
		if _, err := ParsePrincipalMappingRules(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
