// Package repository has the public address of the project's files.
package repository

// URL precedes the path of a page in a help text, an error or a log line. Neither the packages nor
// the image have the pages.
const URL = "https://github.com/neogan74/konsul/blob/main/"
