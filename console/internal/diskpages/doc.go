// Package diskpages shows the use of the disks, and what their budgets delete next. A preview
// changes nothing.
package diskpages
