"""How a client uses each app. Its Compose file is in the folder of its name.

prepare(owner)      what follows the first start, such as an installer
write(word)         makes a record; `records()` returns a text with all words
upload(picture)     returns the request that downloads it. An app without uploads gets it as hexadecimal text, in a file
"""

import base64
import json
import re
import xmlrpc.client

from tests.zoo import images
from tests.zoo.web import PASSWORD, USER, Web


class App(Web):
    name, port, images = "", 80, ()
    ready = "GET /"
    """Answers before it is prepared."""
    edit = ("TZ=UTC", "TZ=Europe/Berlin")
    owners = ()
    """Folders beside its Compose file that its makers' instructions give to a user."""

    def __init__(self, host):
        super().__init__(host, self.port)

    def prepare(self, owner):
        pass


class Gitea(App):
    name, port, images = "gitea", 3000, (images.GITEA, images.NEWER_GITEA, images.POSTGRES)
    edit = (images[0].version, images[1].version)

    def prepare(self, owner):
        database = {
            "db_type": "postgres",
            "db_host": "db:5432",
            "db_user": "gitea",
            "db_passwd": PASSWORD,
            "db_name": "gitea",
        }
        paths = {"repo_root_path": "/data/git/repositories", "log_root_path": "/data/gitea/log", "run_user": "git"}
        site = {"app_name": "Gitea", "domain": "localhost", "http_port": 3000, "app_url": self.url, "ssl_mode": "disable"}
        admin = {
            "admin_name": USER,
            "admin_passwd": PASSWORD,
            "admin_confirm_passwd": PASSWORD,
            "admin_email": "a@example.org",
        }
        owner.until(lambda: b"post-install" in self.form("/", **database, **paths, **site, **admin))
        owner.until(lambda: self.json("GET /api/v1/user"))
        self.json("POST /api/v1/user/repos", {"name": "notes", "auto_init": True})

    def write(self, word):
        self.json(f"POST /api/v1/repos/{USER}/notes/issues", {"title": word})

    def records(self):
        return self.ask(f"GET /api/v1/repos/{USER}/notes/issues")

    def upload(self, picture):
        self.json(f"POST /api/v1/repos/{USER}/notes/contents/picture.png", {"content": base64.b64encode(picture).decode()})
        return f"GET /api/v1/repos/{USER}/notes/raw/picture.png"


class WordPress(App):
    name, images, ready = "wordpress", (images.WORDPRESS, images.MARIADB), "GET /wp-admin/install.php"

    def prepare(self, _owner):
        login = {"user_name": USER, "admin_password": PASSWORD, "admin_password2": PASSWORD, "admin_email": "a@example.org"}
        self.form("/wp-admin/install.php?step=2", weblog_title="Blog", **login)

    def call(self, method, value):
        body = xmlrpc.client.dumps((1, USER, PASSWORD, value), method).encode()
        return xmlrpc.client.loads(self.ask("POST /xmlrpc.php", body, "text/xml"))[0][0]

    def write(self, word):
        self.call("wp.newPost", {"post_title": word, "post_status": "publish"})

    def records(self):
        return self.ask("GET /?rest_route=/wp/v2/posts")

    def upload(self, picture):
        return f"GET {self.call('wp.uploadFile', {'name': 'picture.png', 'type': 'image/png', 'bits': picture})['url']}"


class MediaWiki(App):
    name, port, images = "mediawiki", 8080, (images.MEDIAWIKI, images.MARIADB)

    def prepare(self, owner):
        """Its installer hands the settings to the owner, who mounts them."""
        database = f"--dbserver=database --dbname=my_wiki --dbuser=wikiuser --dbpass={PASSWORD}"
        site = f"--server={self.url} --scriptpath= --confpath=/tmp --pass={PASSWORD}-twice Wiki {USER}"
        line = f"php maintenance/run.php install {database} {site} >&2; base64 -w 60 /tmp/LocalSettings.php"
        said = owner.until(lambda: re.search(r"PD9waH[\w+/=\s]+", owner.execute("mediawiki", line)))
        settings = base64.b64decode(said[0]).decode() + "$wgEnableUploads = true; $wgCacheDirectory = false;\n"
        owner.edit("# - ./Local", "- ./Local", {"LocalSettings.php": settings})
        token = owner.until(lambda: self.token("login"))
        self.form("/api.php", action="login", lgname=USER, lgpassword=f"{PASSWORD}-twice", lgtoken=token)

    def token(self, kind="csrf"):
        return self.json(f"GET /api.php?action=query&meta=tokens&type={kind}&format=json")["query"]["tokens"][f"{kind}token"]

    def write(self, word):
        self.form("/api.php", action="edit", title=f"The {word}", text=word, token=self.token())

    def records(self):
        return self.ask("GET /api.php?action=query&list=allpages&format=json")

    def upload(self, picture):
        answer = self.file("/api.php", picture, action="upload", filename="Picture.png", format="json", token=self.token())
        assert "upload" in answer, answer
        return f"GET {answer['upload']['imageinfo']['url']}"


class NodeRed(App):
    name, port, images = "node-red", 1880, (images.NODE_RED,)

    def write(self, word):
        self.json("POST /flow", {"label": word, "nodes": []})

    def records(self):
        return self.ask("GET /flows")

    def upload(self, picture):
        self.json("POST /library/local/functions/picture.js", {"text": picture.hex()})
        return "GET /library/local/functions/picture.js"


class Miniflux(App):
    name, images = "miniflux", (images.MINIFLUX, images.POSTGRES)

    def write(self, word):
        self.json("POST /v1/categories", {"title": word})

    def records(self):
        return self.ask("GET /v1/categories")

    def upload(self, picture):
        feed = f'<outline text="{picture.hex()}" xmlUrl="http://feeds.invalid/"/>'
        self.ask("POST /v1/import", f'<opml version="2.0"><body>{feed}</body></opml>'.encode())
        return "GET /v1/export"


class Ntfy(App):
    name, images, ready = "ntfy", (images.NTFY,), "GET /v1/health"

    def write(self, word):
        self.ask("POST /house", word.encode())

    def records(self):
        return self.ask("GET /house/json?poll=1")

    def upload(self, picture):
        return f"GET {json.loads(self.ask('PUT /house', picture, Filename='picture.png'))['attachment']['url']}"


class Syncthing(App):
    name, port, images = "syncthing", 8384, (images.SYNCTHING,)

    def prepare(self, _owner):
        self.headers = {"X-API-Key": PASSWORD}
        self.write("notes")

    def write(self, word):
        self.json("POST /rest/config/folders", {"id": word, "path": f"/var/syncthing/{word}"})

    def records(self):
        return self.ask("GET /rest/config/folders")

    def upload(self, picture):
        self.json("POST /rest/db/ignores?folder=notes", {"ignore": [picture.hex()]})
        return "GET /rest/db/ignores?folder=notes"


class Synapse(App):
    name, port, images, ready = "synapse", 8008, (images.SYNAPSE,), "GET /health"
    owners = (("files", 991),)

    def prepare(self, _owner):
        self.headers, account = {}, {"username": USER, "password": PASSWORD, "auth": {"type": "m.login.dummy"}}
        self.headers = {"Authorization": f"Bearer {self.json('POST /_matrix/client/v3/register', account)['access_token']}"}
        self.room = f"/_matrix/client/v3/rooms/{self.json('POST /_matrix/client/v3/createRoom', {})['room_id']}"

    def write(self, word):
        self.json(f"PUT {self.room}/send/m.room.message/{word}", {"msgtype": "m.text", "body": word})

    def records(self):
        return self.ask(f"GET {self.room}/messages?dir=b")

    def upload(self, picture):
        place = json.loads(self.ask("POST /_matrix/media/v3/upload", picture, "image/png"))["content_uri"]
        return f"GET /_matrix/client/v1/media/download/{place.removeprefix('mxc://')}"


class Radicale(App):
    name, port, images = "radicale", 5232, (images.RADICALE,)

    def prepare(self, _owner):
        self.ask(f"MKCALENDAR /{USER}/dates/")

    def put(self, name, text):
        event = f"BEGIN:VEVENT\nUID:{name}\nDTSTART:20270101T100000Z\nDESCRIPTION:{text}\nEND:VEVENT"
        self.ask(f"PUT /{USER}/dates/{name}.ics", f"BEGIN:VCALENDAR\n{event}\nEND:VCALENDAR\n".encode(), "text/calendar")
        return f"GET /{USER}/dates/{name}.ics"

    def write(self, word):
        self.put(word, word)

    def records(self):
        return self.ask(f"GET /{USER}/dates/")

    def upload(self, picture):
        return self.put("picture", picture.hex())


class HomeAssistant(App):
    name, port, images, ready = "home-assistant", 8123, (images.HOME_ASSISTANT,), "GET /api/onboarding"

    def prepare(self, _owner):
        client, self.headers = {"client_id": f"{self.url}/"}, {}
        account = {"name": USER, "username": USER, "password": PASSWORD, "language": "en"}
        code = self.json("POST /api/onboarding/users", client | account)["auth_code"]
        token = json.loads(self.form("/auth/token", grant_type="authorization_code", code=code, **client))["access_token"]
        self.headers, self.words = {"Authorization": f"Bearer {token}"}, []

    def write(self, word):
        self.json(f"POST /api/config/scene/config/{word}", {"name": word, "entities": {}})
        self.words.append(word)

    def records(self):
        found = b""
        for word in self.words:
            try:
                found += self.ask(f"GET /api/config/scene/config/{word}")
            except ConnectionError as error:
                if "Resource not found" not in str(error):
                    raise
        return found

    def upload(self, picture):
        return f"GET /api/image/serve/{self.file('/api/image/upload', picture)['id']}/original"


APPS = {app.name: app for app in App.__subclasses__()}
