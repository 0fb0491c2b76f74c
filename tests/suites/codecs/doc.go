// Command codecs is the Go client (franz-go) of the suite in this folder; see suite.sh.
package main
