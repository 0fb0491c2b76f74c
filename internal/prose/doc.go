// Package prose formats counts, lists and users' text for people. It alone decides how a name that
// a client has chosen appears on a terminal, in a metric's label and in a command to paste.
package prose
