"""Packages that have the same name in conda and on PyPI.

Any other name may mean something unrelated there: conda's `proj` is a C library.
"""

SAME_ON_PYPI = frozenset(
    """
    absl-py accelerate aiofiles aiohttp albumentations alembic altair annoy anyio appdirs arviz
    astropy asttokens asyncpg attrs autopep8 awscli azure-identity azure-storage-blob babel bcrypt
    beautifulsoup4 biopython black bleach blinker bokeh boto3 botocore bottleneck cachetools cartopy
    catboost category-encoders celery certifi cffi cftime chardet charset-normalizer click
    cloudpickle cmdstanpy colorama colorcet contextily contourpy coverage cryptography cvxpy cycler
    cython dash dask datasets datashader debugpy decorator deprecated diffusers dill distributed
    django docutils dtale duckdb dvc einops eli5 emcee entrypoints et-xmlfile evaluate executing
    faker fastai fastapi fastparquet feature-engine filelock fiona flake8 flask flask-cors flax
    folium fonttools frozenlist fsspec future gcsfs gensim geopandas geopy geoviews gitpython
    google-auth google-cloud-bigquery google-cloud-storage gradio greenlet grpcio gunicorn gym
    gymnasium h11 h5netcdf h5py hdbscan holoviews html5lib httpcore httpx huggingface-hub humanize
    hvplot hydra-core hyperopt hypothesis idna imageio imbalanced-learn importlib-metadata iniconfig
    ipykernel ipympl ipython ipywidgets isort itsdangerous jax jaxlib jedi jinja2 jmespath joblib
    jsonschema jupyter jupyter-client jupyter-core jupyter-server jupyterlab jupytext kaggle kedro
    keras kiwisolver langchain librosa lifelines lightgbm lightning lime llvmlite lmfit loguru lxml
    mako markdown markupsafe matplotlib matplotlib-inline missingno mkdocs mkdocs-material mlflow
    mlflow-skinny mlxtend more-itertools mpi4py mpmath multidict mypy narwhals nbclient nbconvert
    nbformat nbstripout nest-asyncio netcdf4 networkx nibabel nilearn nltk notebook numba numexpr
    numpy numpydoc numpyro omegaconf onnx onnxruntime openai openpyxl opt-einsum optuna orjson osmnx
    packaging pandas pandas-datareader pandas-profiling pandera panel papermill paramiko parso patsy
    peft pexpect pillow platformdirs plotly plotnine pluggy pmdarima polars pooch pre-commit
    prompt-toolkit prophet protobuf psutil psycopg psycopg2 psycopg2-binary ptyprocess pure-eval
    pyarrow pycodestyle pycparser pydantic pydantic-core pydantic-settings pydot pyflakes pygments
    pyjwt pylint pymc pymongo pymysql pyodbc pyogrio pyopenssl pyparsing pypdf pyproj pysocks
    pyspark pytest pytest-cov pytest-mock pytest-xdist python-dateutil python-dotenv
    python-multipart pytorch-lightning pytz pywavelets pyyaml pyzmq qtconsole rasterio rdkit regex
    requests rich rioxarray rtree ruff s3fs s3transfer safetensors scikit-image scikit-learn
    scikit-optimize scikit-plot scikit-survival scipy scrapy seaborn selenium sentence-transformers
    sentencepiece setuptools shap shapely six skl2onnx skops sktime sniffio sortedcontainers
    soupsieve spacy sphinx sphinx-rtd-theme spyder sqlalchemy sqlparse stack-data starlette
    statsmodels streamlit sympy tabulate tenacity tensorboard tensorboardx tensorflow
    tensorflow-probability termcolor textblob threadpoolctl tifffile tiktoken timm tokenizers toml
    tomli tomlkit toolz torchaudio torchmetrics torchvision tornado tox tqdm traitlets transformers
    twine typer typing-extensions tzlocal ujson umap-learn unidecode urllib3 uvicorn wandb wcwidth
    webencodings websocket-client websockets werkzeug wheel widgetsnbextension wordcloud wrapt
    xarray xgboost xlrd xlsxwriter xlwt yapf yarl ydata-profiling yellowbrick yfinance zarr zipp
    zstandard
    """.split()
)
