// Package jaas parses JAAS, Java's login configuration format, in which Kafka users write their SASL
// credentials. The text comes from the setting sasl.jaas.config, or from the file that
// java.security.auth.login.config names.
//
// Errors give a position but never quote the text, because the text contains passwords.
package jaas

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The classes of Kafka's own login modules, and of Java's for Kerberos.
const (
	PlainModule       = "org.apache.kafka.common.security.plain.PlainLoginModule"
	SCRAMModule       = "org.apache.kafka.common.security.scram.ScramLoginModule"
	OAuthBearerModule = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
	KerberosModule    = "com.sun.security.auth.module.Krb5LoginModule"
)

// StoredUsersOption is Moldau's own option of PlainModule. With the value "true", the users in the
// metadata log may log in, in addition to those of the options user_NAME.
const StoredUsersOption = "moldauUsers"

// LoginModule is one JAAS login module, written as `CLASS required NAME="VALUE" ...;`.
type LoginModule struct {
	Class   string
	Options map[string]string
}

// ParseLoginModule parses the value of sasl.jaas.config, which has exactly one module.
func ParseLoginModule(text string) (LoginModule, error) {
	p := newParser(text)
	m := p.readLoginModule()
	if p.rest != "" {
		p.setSyntaxError("the end after one login module")
	}
	return m, p.err
}

// ParseFile parses a JAAS file. It returns the modules by section name, such as KafkaServer.
func ParseFile(text string) (map[string][]LoginModule, error) {
	p := newParser(text)
	sections := map[string][]LoginModule{}
	for p.rest != "" {
		name := p.readValue("a section name")
		p.expectSymbol("{")
		for p.err == nil && !p.tryConsumeSymbol("}") {
			sections[name] = append(sections[name], p.readLoginModule())
		}
		p.expectSymbol(";")
	}
	return sections, p.err
}

var (
	spaceOrComment = regexp.MustCompile(`^(?:\s|//.*|(?s:/\*.*?\*/))*`)
	bareWord       = regexp.MustCompile(`^[^\s{};="'/]+`)
	quotedString   = regexp.MustCompile(`^(?:"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*')`)
	escapeSequence = regexp.MustCompile(`\\(?:[0-3][0-7]{2}|[0-7]{1,2}|.)`)
)

// parser parses JAAS text. The rest field holds the unread text, and is empty after the first error.
type parser struct {
	text, rest string
	err        error
}

func newParser(text string) *parser {
	p := &parser{text: text, rest: text}
	p.advanceToNextToken(0)
	return p
}

// advanceToNextToken skips n bytes of the input, and any whitespace and comments after them.
func (p *parser) advanceToNextToken(n int) {
	p.rest = p.rest[n:]
	p.rest = p.rest[len(spaceOrComment.FindString(p.rest)):]
}

func (p *parser) setSyntaxError(expected string) {
	if p.err == nil {
		read := p.text[:len(p.text)-len(p.rest)]
		p.err = fmt.Errorf("invalid JAAS configuration: expected %s in line %d, column %d",
			expected, strings.Count(read, "\n")+1, len(read)-strings.LastIndex(read, "\n"))
	}
	p.rest = ""
}

func (p *parser) tryConsumeSymbol(symbol string) bool {
	found := strings.HasPrefix(p.rest, symbol)
	if found {
		p.advanceToNextToken(len(symbol))
	}
	return found
}

func (p *parser) expectSymbol(symbol string) {
	if !p.tryConsumeSymbol(symbol) {
		p.setSyntaxError("'" + symbol + "'")
	}
}

// readValue reads a word or a quoted string. The argument describes the expected value for the error
// message.
func (p *parser) readValue(expected string) string {
	if quoted := quotedString.FindString(p.rest); quoted != "" {
		p.advanceToNextToken(len(quoted))
		return escapeSequence.ReplaceAllStringFunc(quoted[1:len(quoted)-1], unescape)
	}
	word := bareWord.FindString(p.rest)
	if word == "" {
		p.setSyntaxError(expected)
	}
	p.advanceToNextToken(len(word))
	return word
}

// unescape decodes a backslash sequence as Java's StreamTokenizer does.
func unescape(sequence string) string {
	if i := strings.Index("abfnrtv", sequence[1:]); i >= 0 {
		return "\a\b\f\n\r\t\v"[i : i+1]
	}
	if code, err := strconv.ParseUint(sequence[1:], 8, 8); err == nil {
		return string(rune(code))
	}
	return sequence[1:]
}

func (p *parser) readLoginModule() LoginModule {
	m := LoginModule{Class: p.readValue("the class of a login module"), Options: map[string]string{}}
	flag := bareWord.FindString(p.rest)
	if slices.Contains([]string{"required", "requisite", "sufficient", "optional"}, strings.ToLower(flag)) {
		p.advanceToNextToken(len(flag))
	} else {
		p.setSyntaxError("a flag such as 'required'")
	}
	for p.err == nil && !p.tryConsumeSymbol(";") {
		name := p.readValue("an option or ';'")
		p.expectSymbol("=")
		m.Options[name] = p.readValue("a value")
	}
	return m
}
