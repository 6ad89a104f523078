package config

import "regexp"

// HideURLLogins returns the value of a setting without the USER:PASSWORD of the URLs in it. The value may be a list.
func HideURLLogins(value string) string {
	return urlLogin.ReplaceAllString(value, "://[hidden]@")
}

var urlLogin = regexp.MustCompile(`://[^/]*@`)
