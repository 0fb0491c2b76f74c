// Package prose formats counts, lists and untrusted text for display. A name that a client has
// chosen must pass through this package before it appears on a terminal, in a metric label or in a
// shell command.
package prose
