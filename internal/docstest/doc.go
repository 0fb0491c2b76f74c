// Package docstest keeps the generated sections of the manual up to date. A section lies between
// two comments:
//
//	<!-- NAME: written by make docs -->
//	<!-- end of NAME -->
//
// The test that generates a section fails if the page differs. With -update-docs, which make docs
// passes, it rewrites the section instead.
package docstest
