// Package doctorpages shows the checks of package doctor. They run when the page is requested.
package doctorpages
