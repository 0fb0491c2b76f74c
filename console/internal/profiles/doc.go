// Package profiles serves Go's profiles at the paths that "go tool pprof" knows, to a logged-in
// user with ALTER on the cluster.
//
// It does not use net/http/pprof, whose import registers on http.DefaultServeMux, and which shows
// the command line, where settings may hold passwords.
package profiles
