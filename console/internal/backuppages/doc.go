// Package backuppages shows the backups and the tiers in the cluster's bucket, and asks for a
// backup. The action does not wait for the backup, whose upload may take longer than a request.
package backuppages
