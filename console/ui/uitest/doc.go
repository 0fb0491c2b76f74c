// Package uitest serves pages from a broker in the test's process.
package uitest
