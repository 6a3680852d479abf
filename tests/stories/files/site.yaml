service: site
shell: python3 -m http.server $PORT --bind 127.0.0.1
strip_path: true
include: [menu.txt]
