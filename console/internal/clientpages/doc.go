// Package clientpages has the console's list of clients and the page of one client.
package clientpages
