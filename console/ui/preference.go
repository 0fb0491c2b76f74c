package ui

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// One cookie holds all preferences, the most recently set first, as "HASH:VALUE:VALUE|HASH:VALUE".
// A cookie for each would grow the requests until the server rejects them.
const (
	preferenceCookie   = "oncelog_preferences"
	maxPreferenceBytes = 3500 // browsers keep cookies of 4 KB
)

// Preference returns the values that Prefer has stored for a key in the caller's browser. The
// caller can forge them.
func (r *Request) Preference(key string) (values []string) {
	prefix := r.preferencePrefix(key)
	for _, entry := range r.storedPreferences() {
		if list, ok := strings.CutPrefix(entry, prefix); ok {
			for escaped := range strings.SplitSeq(list, ":") {
				value, _ := url.QueryUnescape(escaped)
				values = append(values, value)
			}
			break
		}
	}
	return values
}

// Prefer stores values for a key in the caller's browser, or removes the key if there are none.
// The oldest keys are dropped to make room. A page's load function may call it once.
func (r *Request) Prefer(key string, values ...string) {
	prefix := r.preferencePrefix(key)
	entries := slices.DeleteFunc(r.storedPreferences(), func(entry string) bool {
		return strings.HasPrefix(entry, prefix)
	})
	escaped := make([]string, len(values))
	for i, value := range values {
		escaped[i] = url.QueryEscape(value)
	}
	entry := prefix + strings.Join(escaped, ":")
	if len(values) > 0 && len(entry) <= maxPreferenceBytes {
		entries = slices.Insert(entries, 0, entry)
	}
	all := strings.Join(entries, "|")
	if len(all) > maxPreferenceBytes {
		all = all[:max(strings.LastIndex(all[:maxPreferenceBytes+1], "|"), 0)]
	}
	r.preferences = &http.Cookie{
		Name: preferenceCookie, Value: all, Path: Root, MaxAge: 365 * 24 * 60 * 60, HttpOnly: true,
		SameSite: http.SameSiteLaxMode, // The preferences also apply to a link from elsewhere.
	}
}

func (r *Request) preferencePrefix(key string) string {
	sum := sha256.Sum256([]byte(r.Caller.Principal + "\x00" + key))
	return hex.EncodeToString(sum[:6]) + ":"
}

func (r *Request) storedPreferences() []string {
	c, err := r.HTTP.Cookie(preferenceCookie)
	if err != nil || c.Value == "" {
		return nil
	}
	return strings.Split(c.Value, "|")
}
