server_name: matrix.home
pid_file: /data/homeserver.pid
signing_key_path: /data/signing.key
media_store_path: /data/media_store
macaroon_secret_key: open-sesame
database: {name: sqlite3, args: {database: /data/homeserver.db}}
listeners: [{port: 8008, type: http, bind_addresses: [0.0.0.0], resources: [{names: [client]}]}]
report_stats: false
trusted_key_servers: []
enable_registration: true
enable_registration_without_verification: true
