// Package prose formats counts, lists and users' text for sentences that a terminal may show.
package prose
