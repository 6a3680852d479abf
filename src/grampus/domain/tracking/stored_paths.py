"""The line of a metrics stream that names a file or folder which its attempt has stored."""

#: It maps the path to the time of its last change until then, in ns.
STORED_FIELD = "stored_path"
