package wire

import "mime"

// Multipart is the media type of a body with several parts. GET /snapshot sends a backup and then
// its BackupResult, and PUT /snapshot takes a full backup and then its increments.
const Multipart = "multipart/mixed"

// MultipartType returns the content type of a Multipart body with this boundary.
func MultipartType(boundary string) string {
	return mime.FormatMediaType(Multipart, map[string]string{"boundary": boundary})
}

// BoundaryOf returns the boundary in a content type; "" if the type is not Multipart.
func BoundaryOf(contentType string) string {
	mediaType, parameters, err := mime.ParseMediaType(contentType)
	if err != nil || mediaType != Multipart {
		return ""
	}
	return parameters["boundary"]
}
