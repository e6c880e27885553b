package offline

// CrashMarker is the file that Skip leaves if an entry ends its process.
var CrashMarker = crashMarker
